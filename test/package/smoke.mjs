/**
 * Uses what is public since versions 4.0.0 and 3.0.0, after all that was public then: `released.mjs` does that. Plain
 * JavaScript: it is run where the package is installed.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Redis } from "ioredis"
import assert from "node:assert/strict"
import { Dlock, modules, RedisLayer, run, url, used } from "./released.mjs"

const { DlockError, isDlockError } = modules.Dlock

const later = Effect.gen(function*() {
  yield* Dlock.tryLock("tried")
  const held = yield* Effect.flip(Effect.scoped(Dlock.tryLock("tried")))
  assert.equal(held.reason, "Held")
  assert.ok(isDlockError(held) && Schema.is(DlockError)(held))
  const leads = yield* Deferred.make()
  yield* Layer.build(modules.Singleton.layer("daemon", (lock) => Deferred.succeed(leads, lock.key)))
  assert.equal(yield* Deferred.await(leads), "daemon")
  const ticked = yield* Deferred.make()
  const job = ({ attempt }) => Deferred.succeed(ticked, attempt)
  yield* Layer.build(
    modules.Singleton.cron(`cron ${process.pid}`, "* * * * * *", job, {
      timeZone: "Asia/Tokyo",
      maxRun: Infinity,
      recover: false
    })
  )
  assert.equal(yield* Deferred.await(ticked), 1)
  const { listCrons, pause, rerun, resume } = modules.Singleton
  assert.equal((yield* listCrons).find(({ key }) => key === `cron ${process.pid}`).timeZone, "Asia/Tokyo")
  // This job has had no tick that could run again.
  yield* Layer.build(modules.Singleton.cron(`yearly ${process.pid}`, "0 0 1 1 *", job, { maxRun: 10, recover: false }))
  assert.equal(yield* rerun(`yearly ${process.pid}`), false)
  assert.ok((yield* pause(`yearly ${process.pid}`, "1 hour")).pausedUntil > new Date())
  assert.equal(yield* resume(`yearly ${process.pid}`), true)
  used.add(listCrons).add(rerun).add(pause).add(resume)
  used.add(DlockError).add(isDlockError).add(modules.Singleton.layer).add(modules.Singleton.cron)
  yield* Layer.build(modules.HttpFanout.layer())
  used.add(modules.HttpFanout.layer)
  // Another edition may have cached its outcome on this server.
  yield* Dlock.forget("kept")
  let runs = 0
  const kept = Dlock.fanout("kept", Effect.sync(() => ++runs), { keep: "1 minute" })
  assert.deepEqual([yield* kept, yield* kept], [1, 1])
  yield* Dlock.forget("kept")
  assert.equal(yield* kept, 2)
  assert.deepEqual([...yield* Stream.runCollect(Dlock.fanoutStream("streamed", Stream.make(1, 2)))], [1, 2])
  const started = yield* Deferred.make()
  const endless = Dlock.fanout("cancelled", Effect.andThen(Deferred.succeed(started, undefined), Effect.never))
  const cancel = Effect.andThen(Deferred.await(started), Dlock.cancel("cancelled"))
  const [{ reason }, wasRunning] = yield* Effect.all([Effect.flip(endless), cancel], { concurrency: 2 })
  assert.deepEqual([reason, wasRunning], ["Cancelled", true])
})
for (const layer of [Dlock.layerMemory, Dlock.layerRedis({ url })]) {
  await run("later", Effect.scoped(later).pipe(Effect.provide(layer)))
}

assert.equal(typeof (await Effect.runPromise(Effect.provide(Dlock.Dlock, Dlock.layerMemory))).forget, "function")

for (const source of [Dlock.layerMemory, { url }]) {
  const locks = modules.DlockPromise.make(source)
  const nested = await locks.withLock("promised", () => locks.withLock("promised", () => {})).catch((error) => error)
  assert.ok(nested instanceof modules.DlockPromise.LockAcquisitionError)
  assert.equal(await locks.fanout("promised", async () => 1), 1)
  assert.equal(
    (await new Promise((resolve) =>
      locks.cron(`promised ${process.pid}`, "* * * * * *", resolve, { maxRun: Infinity, recover: false })
    )).attempt,
    1
  )
  await locks.close()
}
used.add(modules.DlockPromise.make)

const client = new Redis(url)
const onClient = modules.DlockPromise.make({ client })
const write = (lock) => modules.DlockPromise.fencedWrite(client, lock, `written:${lock.fencingToken}`, "INCR")
assert.equal(await onClient.withLock("promised", write), 1)
await onClient.close()
client.disconnect()
used.add(modules.DlockPromise.fencedWrite)

const refuse = () => Promise.reject(new Error("away"))
const noop = () => {}
/** As far as the library uses a client of node-redis. */
const closed = {
  ...{ isOpen: false, isReady: false, options: {}, duplicate: () => closed, on: noop, off: noop, destroy: noop },
  ...{ connect: refuse, select: refuse, sendCommand: refuse, subscribe: refuse, unsubscribe: refuse }
}
const service = { send: () => Effect.fail(new Error("away")), subscribe: () => Effect.never }
for (const redis of [RedisLayer.layerNodeRedis(closed), RedisLayer.layerEffectRedis(Effect.succeed(service))]) {
  const layer = Dlock.layerOptions({ commandTimeout: "200 millis" }).pipe(
    Layer.provide(modules.PubSubLayer.layer),
    Layer.provide(redis)
  )
  const error = Effect.flip(Effect.scoped(Dlock.once("k")).pipe(Effect.provide(layer)))
  await run("away", Effect.map(error, ({ _tag }) => assert.equal(_tag, "BackendError")))
}

const unused = Object.entries(modules).flatMap(([name, module]) =>
  Object.entries(module).filter(([, value]) => !used.has(value)).map(([key]) => `${name}.${key}`)
)
assert.deepEqual(unused, [])
console.log(`${used.size} public names`)
