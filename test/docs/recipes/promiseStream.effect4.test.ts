/** examples/promiseStream.ts in a real HTTP server, with a semaphore of one permit. */
import { DlockPromise } from "effect-dlock"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { createServer, type ServerResponse } from "node:http"
import type { AddressInfo } from "node:net"
import { PassThrough } from "node:stream"
import { expect, it, onTestFinished, vi } from "vitest"
import { streamWithPermit } from "../../../examples/promiseStream.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { spyOnErrors } from "./support.js"

const start = async () => {
  const locks = DlockPromise.make({ ...sharedRedis(), prefix: randomUUID(), ttl: longTtl })
  const semaphore = locks.semaphore("streams", { permits: 1 })
  const logged = spyOnErrors()
  const sources: Array<PassThrough> = []
  const responses: Array<ServerResponse> = []
  const handlers: Array<Promise<void>> = []
  const open = vi.fn(async (signal: AbortSignal): Promise<AsyncIterable<string>> => {
    const source = new PassThrough({ signal })
    sources.push(source)
    source.write("first ")
    return source
  })
  const server = createServer((_, response) => {
    responses.push(response)
    handlers.push(streamWithPermit(semaphore, response, open))
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await locks.close()
  })
  const get = (signal: AbortSignal | null = null) => fetch(url, { signal })
  const waiting = (count: number) =>
    waitFor(async () => (await locks.inspect("streams", "semaphore")).waiting === count)
  /** Checks that every handler ends and that the next client is served. Returns the errors that were logged. */
  const recover = async () => {
    await Promise.all(handlers)
    const next = await get()
    sources.at(-1)!.end("last")
    expect(await next.text()).toBe("first last")
    return logged.filter(([line]) => line === "The stream failed").map(([, error]): unknown => error)
  }
  return { get, locks, open, recover, responses, semaphore, sources, waiting }
}

it("A stream keeps its permit to its end, and queued clients that leave take none", async () => {
  const { get, recover, sources, waiting } = await start()
  const first = await get()
  const leaving = new AbortController()
  const queued = Promise.allSettled(Array.from({ length: 5 }, () => get(leaving.signal)))
  await waiting(5)
  leaving.abort()
  await Promise.all([queued, waiting(0)])
  sources[0]!.end("last")
  expect(await first.text()).toBe("first last")
  expect(await recover()).toEqual([])
  expect(sources).toHaveLength(2)
})

it("A client that leaves stops its source, and no source is opened for one that has left", async () => {
  const { get, open, recover, responses, semaphore, sources } = await start()
  await (await get()).body!.cancel()
  expect(await recover()).toEqual([])
  expect(sources[0]!.destroyed).toBe(true)
  await streamWithPermit(semaphore, responses[0]!, open)
  expect(sources).toHaveLength(2)
})

it("A source that cannot be opened is logged, and the client gets 500 without the headers of a success", async () => {
  const { get, open, recover, responses } = await start()
  const error = new Error("refused")
  open.mockImplementationOnce(async () => {
    responses[0]!.setHeader("content-length", 100).setHeader("cache-control", "max-age=60")
    throw error
  })
  const response = await get()
  expect([response.status, response.headers.get("cache-control"), await response.text()]).toEqual([500, null, ""])
  expect(await recover()).toEqual([error])
})

it.each([0, 1])("A source that throws after %i chunks is logged, and breaks the connection", async (chunks) => {
  const { get, open, recover } = await start()
  const error = new Error("broken")
  async function* failing() {
    if (chunks > 0) yield "first "
    throw error
  }
  open.mockResolvedValueOnce(failing())
  await expect(get().then((response) => response.text())).rejects.toThrow()
  expect(await recover()).toEqual([error])
})

it("A lost permit is logged, and stops the stream of a client that does not read", async () => {
  const { get, locks, recover, sources } = await start()
  const response = await get()
  sources[0]!.write(Buffer.alloc(32 * 2 ** 20))
  await locks.forceRelease("streams", "semaphore")
  expect(await recover()).toEqual([expect.any(DlockPromise.LockLostError)])
  expect(sources[0]!.destroyed).toBe(true)
  await expect(response.text()).rejects.toThrow()
})

it("A shutdown lets the running stream finish, and queued clients get 503", async () => {
  const { get, locks, sources, waiting } = await start()
  const running = await get()
  const queued = get()
  await waiting(1)
  const closed = locks.close()
  expect((await queued).status).toBe(503)
  sources[0]!.end("last")
  expect(await running.text()).toBe("first last")
  await closed
})
