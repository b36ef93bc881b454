/** R82 (leftover work): a platform finds the request by the async context in which `waitUntil` is called. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { AsyncLocalStorage } from "node:async_hooks"
import { randomUUID } from "node:crypto"
import { setTimeout } from "node:timers/promises"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { longLimit } from "../../support/longLimit.js"
import { redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { rejectionOf, untilAborted } from "./support.js"

const names = ["a", "b", "c"]

it("Concurrent requests each get their own work, also if they are aborted from outside", async () => {
  const request = new AsyncLocalStorage<string>()
  const seen: Array<string | undefined> = []
  const options = { url: redisUrl(), prefix: randomUUID(), commandTimeout: longLimit }
  const waitUntil = () => seen.push(request.getStore())
  await using locks = DlockPromise.make({ ...options, waitUntil })
  await using other = DlockPromise.make(options)
  await using _held = await other.acquire("held")
  const runtime = ManagedRuntime.make(Dlock.layerRedis({ ...options, waitUntil }))
  await runtime.runPromise(Effect.void)

  /** With `isReady`, the requests are aborted together, as by a socket's event. */
  const expectEach = async (
    call: (name: string, signal: AbortSignal) => Promise<unknown>,
    isReady?: () => Promise<boolean> | boolean
  ) => {
    const controller = new AbortController()
    const calls = names.map((name) =>
      request.run(name, () => call(name, controller.signal).catch(() => {}).then(() => assert.include(seen, name)))
    )
    if (isReady !== undefined) await waitFor(isReady).then(() => controller.abort())
    await Promise.all(calls)
    assert.sameMembers(seen.splice(0), names)
  }
  const allWait = async () => (await other.inspect("held")).waiting === names.length
  const noneWaits = async () => (await other.inspect("held")).waiting === 0
  let started = 0
  const allRun = () => started === names.length

  await expectEach((_, signal) => locks.withLock("held", () => {}, { signal }), allWait)
  await waitFor(noneWaits)
  await expectEach((_, signal) => runtime.runPromise(Dlock.withLock(Effect.void, "held"), { signal }), allWait)
  await expectEach(() => locks.withLock("one key", () => {}, { awaitRelease: false }))
  await expectEach(() => runtime.runPromise(Dlock.withLock(Effect.void, "one key", { awaitRelease: false })))
  await expectEach(
    (name, signal) => locks.fanout(name, (job) => (started++, untilAborted(job.signal)), { signal }),
    allRun
  )
  started = 0
  const job = Effect.andThen(Effect.sync(() => started++), Effect.never)
  await expectEach((name, signal) => runtime.runPromise(Dlock.fanout(`${name}'`, job), { signal }), allRun)
  await expectEach((name) =>
    runtime.runPromise(Effect.scoped(Dlock.push<void, never, never>(`push ${name}`, () => Effect.void)))
  )

  const read = (name: string) => locks.fanout(`stale ${name}`, () => 1, { keep: 10, stale: "1 hour" })
  await Promise.all(names.map(read))
  await setTimeout(20) // longer than `keep`
  await expectEach(read)
  await runtime.dispose()
})

it("A caller of `push` keeps its async context, which its later calls need", async () => {
  const request = new AsyncLocalStorage<string>()
  const runtime = ManagedRuntime.make(Dlock.layerRedis({ url: redisUrl(), commandTimeout: longLimit }))
  await runtime.runPromise(Effect.void)
  const call = () =>
    Effect.scoped(Effect.map(Dlock.push<void, never, never>(randomUUID(), () => Effect.void), () => request.getStore()))
  const seen = await Promise.all(names.map((name) => request.run(name, () => runtime.runPromise(call()))))
  await runtime.dispose()
  assert.deepStrictEqual(seen, names)
})

it("A `waitUntil` that is no function fails like other invalid options", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemoryOptions({ waitUntil: "yes" as never }))
  const error = await rejectionOf(locks.withLock("k", () => {}))
  assert.instanceOf(error, TypeError)
  assert.include(error.message, "option `waitUntil` must be a function")
})
