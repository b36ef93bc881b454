/** Every option of every function, from one table: a mistake is a defect that names it, and `undefined` is none. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock, DlockPromise, RedisLayer } from "../../../src/index.js"
import { redisUrl } from "../../support/needs.js"

/** Effect reads most of these as zero. */
const noDurations = [
  ...[NaN, [NaN, 0], "soon", "", "300", "1M", true, new Date(), {}, { minute: 1 }, { minutes: NaN }],
  ...[{ minutes: undefined }, { minutes: 1, second: 30 }, Promise.resolve(1_000), Effect.succeed(1_000), "366 days"]
]
const durations = [...noDurations, 1, Infinity]
const positiveDurations = [...durations, 0, -1]
const cacheTimes = [...noDurations, 1, Date.UTC(2026, 0)]
const flags = ["no", "", 0, NaN]
const sizes = [0, -1, 1.5, NaN, "0", "1.5", "1e3", ""]

const ofLease = { ttl: positiveDurations, lockDelay: durations, metadata: [1, "\ud800"], awaitRelease: flags }
const ofWaiting = { ...ofLease, wait: noDurations, reentrant: [true, "yes"] }
const ofLock = { ...ofWaiting, maxHold: [...noDurations, 0], renew: flags }
const ofSemaphore = { ...ofLock, permits: sizes }
const ofSingleton = { ...ofWaiting, hold: durations }
const ofFanout = {
  ttl: positiveDurations,
  keep: [...cacheTimes, async () => 1_000],
  stale: cacheTimes,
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
  graceAfterRestart: [...durations, -1],
  "fanout.retention": positiveDurations,
  "fanout.maxPayloadBytes": sizes
}
const ofHttp = {
  ttl: positiveDurations,
  keep: cacheTimes,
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

const promised = (call: (locks: DlockPromise.Instance, options: {}) => Promise<unknown>): Call => (options) =>
  Effect.promise(() => {
    const locks = DlockPromise.make(Dlock.layerMemory)
    return call(locks, options).finally(locks.close)
  })

const job = () => 1
const body = Effect.sync(job)

const table: Record<string, readonly [Call, Record<string, ReadonlyArray<unknown>>]> = {
  layerRedis: [(o) => Effect.scoped(Layer.build(Dlock.layerRedis({ ...o, url: redisUrl() }))), ofLayer],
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
  "HttpFanout.client": [
    inMemory((o) => HttpFanout.client({ identity: "test", ...o })(HttpClient.make(() => Effect.never))),
    ofHttp
  ],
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

describe.each(Object.entries(table))("the options of %s", (subject, [call, options]) => {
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

  it.live("Each duration, count and flag can be text", () =>
    Effect.forEach(Object.entries(options), ([name, wrong]) => {
      const text = wrong === flags ? "true" : wrong === sizes ? "5000" : wrong.includes("1M") ? "1h30m" : undefined
      // `push` has these two only to reject them.
      const isRejected = subject === "push" && (name === "stale" || name === "linger")
      return text === undefined || isRejected ? Effect.void : call(optionsWith(name, text))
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

describe("the limits of options", () => {
  type Call = (options: {}) => Effect.Effect<unknown, unknown, Dlock.Dlock>

  const lock: Call = (o) => Dlock.withLock(Effect.void, "k", o)
  const semaphore: Call = (o) => Effect.flatMap(Dlock.semaphore("k", o), (one) => one.withPermits(1)(Effect.void))
  const fanout: Call = (o) => Dlock.fanout("k", Effect.succeed("result"), o)
  const list: Call = (o) => Stream.runDrain(Dlock.list(o))
  const http: Call = (o) => HttpFanout.client({ identity: "test", ...o })(HttpClient.make(() => Effect.never))
  const layer: Call = (o) => Effect.scoped(Layer.build(Dlock.layerRedis({ ...o, ttl: 3_000, url: redisUrl() })))

  const verdictOf = (call: Call, options: {}) =>
    Effect.map(
      Effect.exit(Effect.provide(call(options), Dlock.layerMemory)),
      (exit) => Exit.isSuccess(exit) ? "valid" : String(Cause.squash(exit.cause))
    )

  const year = 365 * 24 * 3_600_000
  const text = Schema.String

  const table: Record<string, readonly [Call, valid: ReadonlyArray<unknown>, invalid: ReadonlyArray<unknown>]> = {
    lockDelay: [lock, [0, 10, year, [1, 0]], [9, year + 1, [1, NaN], null]],
    maxHold: [lock, [year, Infinity], [year + 1]],
    wait: [lock, [1, year, Infinity], [year + 1]],
    metadata: [lock, ["x".repeat(256)], ["x".repeat(257)]],
    permits: [semaphore, [1, 2 ** 31], [0, 1.5, 2 ** 31 + 1]],
    maxPayloadBytes: [fanout, [2 ** 29], [2 ** 29 + 1]],
    schema: [fanout, [{ success: text, error: text }, { error: text }], [{}, { success: text }, {
      success: undefined,
      error: text
    }]],
    localErrors: [fanout, [true, false, "true", "false"], [1, "yes"]],
    kinds: [list, [["lock", "flight"]], [["lock", "door"]]],
    keep: [http, [year, Infinity, "Infinity"], [year + 1]],
    key: [http, [() => "id"], ["id"]],
    ignore: [http, [["x-trace", /^x-b3-/]], [["x-trace", 1]]],
    graceAfterRestart: [layer, [3_000, year], [2_999, year + 1]],
    replicas: [layer, [{ count: 1, timeout: 999 }, { count: "1", timeout: "999ms" }], [{ count: 1, timeout: 1_000 }]]
  }

  for (const [name, [call, valid, invalid]] of Object.entries(table)) {
    it.live(`\`${name}\` is accepted within its limits, and refused just beyond them`, () =>
      Effect.gen(function*() {
        for (const value of valid) assert.strictEqual(yield* verdictOf(call, { [name]: value }), "valid")
        for (const value of invalid) assert.include(yield* verdictOf(call, { [name]: value }), `option \`${name}`)
      }))
  }

  it.effect("An error shows the value, even one that JSON cannot", () =>
    Effect.gen(function*() {
      for (
        const [renew, shown] of [[NaN, "NaN"], ["no", `"no"`], [Symbol("no"), "Symbol(no)"], [1n, "bigint"]] as const
      ) {
        assert.include(yield* verdictOf(lock, { renew }), `, not ${shown}`)
      }
    }))
})

describe("the arguments of operations", () => {
  /** SAFETY: these tests pass what the types forbid. */
  const wrong = (value: unknown) => value as never

  const assertRefused = <A, E, R>(call: Effect.Effect<A, E, R>, words: RegExp) =>
    Effect.map(Effect.exit(call), (exit) => {
      assert(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
      assert.instanceOf(Cause.squash(exit.cause), TypeError)
      assert.match(String(Cause.squash(exit.cause)), words)
    })

  it.effect("A release with an invalid fencing token, kind or options stops no holder", () =>
    Effect.gen(function*() {
      const semaphore = yield* Dlock.semaphore("k", { permits: 2, reentrant: "wait" })
      const holders = [yield* semaphore.take(1), yield* semaphore.take(1)] as const
      const [{ fencingToken }] = holders
      // With `guard` in use, a loss does not interrupt the test.
      for (const holder of holders) yield* holder.guard(Effect.void)
      for (const release of [Dlock.forceRelease, Dlock.askRelease]) {
        for (const token of [null, NaN, Infinity, 1.5, 2 ** 53, "", String(fencingToken), BigInt(1), false, {}]) {
          yield* assertRefused(
            release("k", "semaphore", { fencingToken: wrong(token) }),
            /`fencingToken` must be a safe/
          )
        }
        for (const options of [fencingToken, String(fencingToken), [fencingToken], null]) {
          yield* assertRefused(release("k", "semaphore", wrong(options)), /options must be an object/)
        }
        for (const kind of [null, "flight", "Semaphore", { fencingToken }]) {
          yield* assertRefused(release("k", wrong(kind)), /`kind` must be one of/)
        }
        for (const token of [0, -1, 99]) {
          assert.strictEqual(yield* release("k", "semaphore", { fencingToken: token }), 0)
        }
      }
      assert.strictEqual((yield* Dlock.inspect("k", "semaphore")).used, 2)
      assert.strictEqual(yield* Dlock.forceRelease("k", "semaphore", { fencingToken }), 1)
      assert.strictEqual(yield* Dlock.forceRelease("k", "semaphore", { fencingToken: undefined }), 1)
      for (const { lost } of holders) assert.strictEqual((yield* Effect.flip(lost)).reason, "Revoked")
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

  it.effect("`inspect` and `list` refuse an invalid kind or filter, instead of finding nothing", () =>
    Effect.gen(function*() {
      const list = (options: unknown) => Stream.runDrain(Dlock.list(wrong(options)))
      yield* assertRefused(Dlock.inspect("k", wrong("rwlock")), /`kind` must be one of/)
      yield* assertRefused(list({ kinds: ["locks"] }), /`kinds` must be a list/)
      yield* assertRefused(list({ kinds: "lock" }), /`kinds` must be a list/)
      yield* assertRefused(list({ startsWith: null }), /`startsWith` must be a string/)
      yield* assertRefused(list("orders/"), /options must be an object/)
    }).pipe(Effect.provide(Dlock.layerMemory)))
})
