/** Every option of every function, from one table: a mistake is a defect that names it, and `undefined` is none. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import { inject } from "vitest"
import * as HttpFanout from "../../src/HttpFanout.js"
import { Dlock, DlockPromise, RedisLayer } from "../../src/index.js"

/** Effect reads most of these as zero. */
const noDurations = [
  ...[NaN, [NaN, 0], "soon", "", true, new Date(), {}, { minute: 1 }, { minutes: NaN }],
  ...[{ minutes: undefined }, { minutes: 1, second: 30 }, Promise.resolve(1_000), Effect.succeed(1_000), "366 days"]
]
const durations = [...noDurations, 1, Infinity]
const positiveDurations = [...durations, 0, -1]
const flags = ["false", 0, NaN]
const sizes = [0, -1, 1.5, NaN, "1"]

const ofLease = { ttl: positiveDurations, lockDelay: durations, metadata: [1, "\ud800"], awaitRelease: flags }
const ofWaiting = { ...ofLease, wait: noDurations, reentrant: [true, "yes"] }
const ofLock = { ...ofWaiting, maxHold: [...noDurations, 0], renew: flags }
const ofSemaphore = { ...ofLock, permits: sizes }
const ofSingleton = { ...ofWaiting, hold: durations }
const ofFanout = {
  ttl: positiveDurations,
  keep: [...durations, async () => 1_000],
  stale: durations,
  linger: durations,
  maxRun: [...noDurations, 0],
  accept: [true, async () => true],
  maxPayloadBytes: sizes,
  onBackendError: ["ignore", false]
}
const ofLayer = {
  ...ofLease,
  prefix: ["\ud800", "a\udfff", 1],
  commandTimeout: positiveDurations,
  graceAfterRestart: positiveDurations,
  "fanout.retention": positiveDurations,
  "fanout.maxPayloadBytes": sizes
}
const ofHttp = {
  ttl: positiveDurations,
  keep: durations,
  maxBodyTime: positiveDurations,
  maxBodyBytes: sizes,
  key: ["id"],
  ignore: ["cookie"],
  vary: ["cookie"],
  onBackendError: ["ignore"]
}

/** `{}` fits all types of options, as the options of a JavaScript program do. */
type Call = (options: {}) => Effect.Effect<unknown, unknown>

const inMemory = <R>(call: (options: {}) => Effect.Effect<unknown, unknown, R>): Call => (options) =>
  // SAFETY: these calls need nothing else.
  call(options).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)) as Effect.Effect<unknown, unknown>

const promised = (call: (locks: DlockPromise.Locks, options: {}) => Promise<unknown>): Call => (options) =>
  Effect.promise(() => {
    const locks = DlockPromise.make(Dlock.layerMemory)
    return call(locks, options).finally(locks.close)
  })

const job = () => 1
const body = Effect.sync(job)

const table: Record<string, readonly [Call, Record<string, ReadonlyArray<unknown>>]> = {
  layerRedis: [(o) => Effect.scoped(Layer.build(Dlock.layerRedis({ ...o, url: inject("redisUrl") }))), ofLayer],
  tryLock: [inMemory((o) => Dlock.tryLock("k", o)), ofLock],
  lock: [inMemory((o) => Dlock.lock("k", o)), ofLock],
  withLock: [inMemory((o) => Dlock.withLock(body, "k", o)), ofLock],
  withLockIfAvailable: [inMemory((o) => Dlock.withLockIfAvailable(body, "k", o)), ofLock],
  multi: [inMemory((o) => Dlock.multi(["a", "b"], o)), ofLock],
  withMulti: [inMemory((o) => Dlock.withMulti(body, ["a", "b"], o)), ofLock],
  semaphore: [
    inMemory((o) => Effect.flatMap(Dlock.semaphore("k", { permits: 2, ...o }), (s) => s.take())),
    ofSemaphore
  ],
  readWriteLock: [inMemory((o) => Effect.flatMap(Dlock.readWriteLock("k", o), (lock) => lock.read)), ofLock],
  singleton: [inMemory((o) => Dlock.singleton("k", body, o)), ofSingleton],
  fanout: [inMemory((o) => Dlock.fanout("k", body, { keep: 1_000, ...o })), ofFanout],
  push: [inMemory((o) => Dlock.push<number, never, never>("k", () => Effect.void, { keep: 1_000, ...o })), ofFanout],
  "HttpFanout.client": [inMemory((o) => HttpFanout.client(o)(HttpClient.make(() => Effect.never))), ofHttp],
  "DlockPromise withLock": [promised((locks, o) => locks.withLock("k", job, o)), { ...ofLock, signal: [{}, 1] }],
  "DlockPromise withMulti": [promised((locks, o) => locks.withMulti(["a", "b"], job, o)), ofLock],
  "DlockPromise withPermits": [
    promised((locks, o) => locks.semaphore("k", { permits: 2 }).withPermits(1, job, o)),
    ofLock
  ],
  "DlockPromise withRead": [promised((locks, o) => locks.readWriteLock("k").withRead(job, o)), ofLock],
  "DlockPromise singleton": [promised((locks, o) => locks.singleton("k", job, o)), ofSingleton],
  "DlockPromise fanout": [promised((locks, o) => locks.fanout("k", job, { keep: 1_000, ...o })), ofFanout]
}

const optionsWith = (name: string, value: unknown): {} =>
  name.split(".").reduceRight((inner: unknown, part) => ({ [part]: inner }), value) ?? {}

describe.each(Object.entries(table))("the options of %s", (_, [call, options]) => {
  it.live("An invalid option is a defect, a `TypeError` that names it", () =>
    Effect.gen(function*() {
      for (const [name, values] of Object.entries(options)) {
        for (const [index, value] of values.entries()) {
          const exit = yield* Effect.exit(call(optionsWith(name, value)))
          assert(Exit.isFailure(exit) && Cause.hasDies(exit.cause), `${name} takes its value number ${index}`)
          const defect = Cause.squash(exit.cause)
          assert.instanceOf(defect, TypeError)
          assert.include(String(defect), `option \`${name}\``)
        }
      }
    }))

  it.live("An option that is `undefined` is not set", () =>
    Effect.forEach(Object.keys(options), (name) => call(optionsWith(name, undefined))))
})

it.effect("An `undefined` option of ioredis leaves the default of the library", () =>
  Effect.gen(function*() {
    const unset = { connectTimeout: undefined, keepAlive: undefined }
    const context = yield* Layer.build(RedisLayer.layer({ ...unset, lazyConnect: true }))
    const { options } = Context.get(context, RedisLayer.Redis).client
    assert.deepInclude(options, { connectTimeout: 5_000, keepAlive: 10_000 })
  }))

it("An `undefined` option of a call leaves that of its semaphore or read-write lock", async () => {
  const locks = DlockPromise.make(Dlock.layerMemory)
  const semaphore = locks.semaphore("k", { permits: 1, wait: 0 })
  const lock = locks.readWriteLock("k", { wait: 0 })
  const unset = { wait: undefined, permits: undefined }
  const reasonOf = (call: Promise<unknown>) => call.catch((error: DlockPromise.LockAcquisitionError) => error.reason)
  // A call that waited would be re-entrant.
  assert.strictEqual(await semaphore.withPermits(1, () => reasonOf(semaphore.withPermits(1, job, unset))), "Held")
  assert.strictEqual(await lock.withWrite(() => reasonOf(lock.withRead(job, unset))), "Held")
  assert.strictEqual(await lock.withWrite(() => reasonOf(lock.withWrite(job, unset))), "Held")
  await locks.close()
})
