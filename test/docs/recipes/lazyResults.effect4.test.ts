/** A pitfall of docs/locks.md and docs/semaphores.md, and its remedy: results that do their work later. */
import { Effect, Layer, ManagedRuntime } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { FetchHttpClient, HttpClient } from "effect/http"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { assert, describe, expect, it, onTestFinished } from "vitest"

const setup = async () => {
  const runtime = ManagedRuntime.make(Layer.merge(Dlock.layerMemory, FetchHttpClient.layer))
  const locks = DlockPromise.make(Layer.succeed(Dlock.Dlock, await runtime.runPromise(Dlock.Dlock)))
  let endBody: (text: string) => unknown
  const server = createServer((_, response) => {
    response.flushHeaders()
    endBody = (text) => response.end(text)
  }).listen(0, "127.0.0.1")
  await once(server, "listening")
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await locks.close().then(() => runtime.dispose())
  })
  /** Stands for the work, and reports the permits that are held meanwhile. */
  const work = async () => String((await locks.inspect("api", "semaphore")).used)
  return {
    ...{ runtime, work, api: locks.semaphore("api", { permits: 2 }) },
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    sendBody: async () => endBody(await work())
  }
}

describe.each([["after", "0"], ["inside", "1"]])("consumed %s the job, it works under %s permits", (where, permits) => {
  const consume = <A, B>(api: DlockPromise.Semaphore, open: () => Promise<A>, read: (result: A) => Promise<B>) =>
    where === "inside" ? api.withPermits(1, () => open().then(read)) : api.withPermits(1, open).then(read)

  it("The body of `fetch`", async () => {
    const { api, sendBody, url } = await setup()
    assert.strictEqual(
      await consume(api, () => fetch(url), (response) => sendBody().then(() => response.text())),
      permits
    )
  })

  it("A generator, unless the job returns it", async () => {
    const { api, work } = await setup()
    async function* rows() {
      yield await work()
    }
    const first = consume(api, async () => rows(), (all) => all.next())
    if (where === "inside") assert.strictEqual((await first).value, permits)
    else await expect(first).rejects.toThrow(TypeError)
  })

  it("An effect, unless a promise job returns it", async () => {
    const { api, work } = await setup()
    const result = consume(api, async () => Effect.promise(work), Effect.runPromise)
    if (where === "inside") assert.strictEqual(await result, permits)
    else await expect(result).rejects.toThrow(TypeError)
  })

  it("The body of `HttpClient`", async () => {
    const { runtime, sendBody, url } = await setup()
    const withPermit = (await runtime.runPromise(Dlock.semaphore("api", { permits: 2 }))).withPermits(1)
    const read = Effect.flatMap(({ text }: { text: Effect.Effect<string, unknown> }) =>
      Effect.andThen(Effect.promise(sendBody), text)
    )
    const get = HttpClient.get(url)
    assert.strictEqual(
      await runtime.runPromise(where === "inside" ? withPermit(read(get)) : read(withPermit(get))),
      permits
    )
  })
})
