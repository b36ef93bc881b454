/** R82 (leftover work), on a platform that freezes a process once its call and the promises of `waitUntil` have ended. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import * as Assembly from "../../../src/internal/service.js"
import { now, test } from "../../support/virtualProcesses.js"
import { wrapStore } from "../../support/wrapStore.js"

const commandMillis = 10
const key = "k"

const unreachable = new Dlock.BackendError({ operation: "any", reason: "Timeout", outcome: "Unknown", cause: "cut" })

/** `dlock` runs on the platform, and `other` is a process that is never frozen. */
const setUp = (options: Dlock.Options = {}, change: (store: Stores) => Stores = (store) => store) =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const awake = Latch.makeUnsafe(true)
    const pending: Array<Promise<void>> = []
    let isCut = false
    const store = wrapStore(change(yield* server.connect("function")), (command) =>
      Effect.sleep(commandMillis).pipe(
        Effect.andThen(awake.await),
        Effect.flatMap(() => isCut ? Effect.fail(unreachable) : command)
      ))
    const scope = yield* Scope.fork(yield* Effect.scope)
    const waitUntil = (work: Promise<void>) => pending.push(work)
    const dlock = yield* Scope.provide(Assembly.make(store, { waitUntil, ...options }), scope)
    yield* Effect.addFinalizer(() => awake.open)
    const other = yield* Assembly.make(yield* server.connect("other"), {})
    return {
      dlock,
      other,
      pending,
      /** How long the promises so far take to settle. */
      settling: Effect.suspend(() => millisOf(Effect.promise(() => Promise.all(pending)))),
      freeze: awake.close,
      cut: Effect.sync(() => isCut = true),
      close: Scope.close(scope, Exit.void)
    }
  })

type Setup = Effect.Success<ReturnType<typeof setUp>>

const millisOf = (effect: Effect.Effect<unknown, unknown>) =>
  Effect.flatMap(now, (from) => Effect.map(Effect.andThen(Effect.exit(effect), now), (to) => to - from))

const givenUp = <A, E, R>(call: Effect.Effect<A, E, R>, millis = 100) => Effect.ignore(Effect.timeout(call, millis))

/** The other process holds the key while the call runs. */
const whileHeld = <A, E>({ other }: Setup, call: Effect.Effect<A, E>, held = key) =>
  Effect.scoped(Effect.andThen(other.lock(held), Effect.ignore(call)))

const stale = { keep: 50, stale: "1 hour" } as const

/** A job that goes on for so long after `maxHold` has asked it to stop. */
const overdue = (dlock: Dlock.Service, millis: number) =>
  Effect.flip(dlock.withLock(Effect.uninterruptible(Effect.sleep(100 + millis)), key, { maxHold: 100 }))

/** Each leaves a lock or a shared job with the name `key` behind. */
const blocking: Record<string, (setup: Setup) => Effect.Effect<unknown, unknown>> = {
  "a shared job whose caller has given up": ({ dlock }) => givenUp(dlock.fanout(key, Effect.never)),
  "a shared job that stops slowly": ({ dlock }) =>
    givenUp(dlock.fanout(key, Effect.ensuring(Effect.never, Effect.sleep(5_000)))),
  "a shared job that continues for another process": ({ dlock, other }) =>
    Effect.andThen(
      Effect.forkDetach(Effect.delay(other.fanout(key, Effect.void), 50)),
      givenUp(dlock.fanout(key, Effect.sleep(5_000)))
    ),
  "a shared job whose callers give up one after the other": ({ dlock }) =>
    Effect.forEach([100, 200], (millis) => givenUp(dlock.fanout(key, Effect.never), millis), { concurrency: 2 }),
  "a shared job that only a callback of `push` follows": ({ dlock }) =>
    Effect.all([
      givenUp(dlock.fanout(key, Effect.sleep(500))),
      Effect.delay(Effect.flip(Effect.scoped(dlock.push(key, () => Effect.void))), 50)
    ], { concurrency: 2 }),
  "a job under `linger`": ({ dlock }) => givenUp(dlock.fanout(key, Effect.sleep(500), { linger: 5_000 })),
  "a refresh under `stale`": ({ dlock }) => {
    const get = dlock.fanout(key, Effect.sleep(500), stale)
    return get.pipe(Effect.andThen(Effect.sleep(100)), Effect.andThen(get), Effect.andThen(Effect.sleep(50)))
  },
  "a completed `push`": ({ dlock }) =>
    Effect.scoped(Effect.flatMap(dlock.push(key, () => Effect.void), ({ complete }) => complete(Exit.succeed(1)))),
  "an abandoned `push`": ({ dlock }) => Effect.scoped(dlock.push(key, () => Effect.void)),
  "a release with `awaitRelease: false`": ({ dlock }) => dlock.withLock(Effect.void, key, { awaitRelease: false }),
  "the same at the end of a scope": ({ dlock }) => Effect.scoped(dlock.lock(key, { awaitRelease: false })),
  "the same after one tick of `singleton`": ({ dlock }) =>
    dlock.singleton(key, Effect.void, { wait: 0, awaitRelease: false }),
  "a job that ends just after `maxHold` has taken its key": ({ dlock }) => overdue(dlock, 10_001),
  "the same in a scope": ({ dlock }) =>
    Effect.scoped(
      Effect.flatMap(dlock.lock(key, { maxHold: 100 }), ({ lost }) =>
        Effect.andThen(Effect.flip(lost), Effect.sleep(10_001)))
    ),
  "a waiter that has given up": (setup) => whileHeld(setup, givenUp(setup.dlock.withLock(Effect.void, key))),
  "a waiter whose `wait` has ended, on a store without withdrawals, such as a quorum": (setup) =>
    whileHeld(setup, setup.dlock.withLock(Effect.void, key, { wait: 100 })),
  "the first key of a call whose `wait` ends at the second": (setup) =>
    whileHeld(setup, setup.dlock.withMulti(Effect.void, [key, "z"], { wait: 100 }), "z")
}

/** How long the other process needs for the lock and the shared job. */
const blockedMillis = (setup: Setup, call: Effect.Effect<unknown, unknown>) =>
  Effect.gen(function*() {
    const { freeze, other, settling } = setup
    yield* call.pipe(Effect.andThen(settling), Effect.andThen(freeze))
    return yield* millisOf(other.withLock(other.fanout(key, Effect.void), key))
  })

describe("A frozen process blocks others only without `waitUntil`, after", () => {
  for (const [name, call] of Object.entries(blocking)) {
    test(name, () =>
      Effect.gen(function*() {
        const [without, given] = [yield* setUp({ waitUntil: undefined }), yield* setUp()]
        assert.isAbove(yield* blockedMillis(without, call(without)), 5_000)
        assert.strictEqual(yield* blockedMillis(given, call(given)), 0)
        assert.lengthOf(given.pending, 1)
      }))
  }
})

const harmless: Record<string, (setup: Setup) => Effect.Effect<unknown, unknown, Scope.Scope>> = {
  "a lock": ({ dlock }) => dlock.withLock(Effect.void, key),
  "a lock inside another": ({ dlock }) => dlock.withLock(dlock.withLock(Effect.void, key), "outer"),
  "a lock that is still held": ({ dlock }) => dlock.lock(key),
  "a lock that is refused": (setup) => whileHeld(setup, Effect.scoped(setup.dlock.once(key))),
  "a job that `maxHold` has stopped": ({ dlock }) => overdue(dlock, 400),
  "a job that has outlasted `maxHold` and its release": ({ dlock }) => overdue(dlock, 11_000),
  "a shared job, and a hit": ({ dlock }) => Effect.repeat(dlock.fanout(key, Effect.void, { keep: 500 }), { times: 1 }),
  "a shared job that has exceeded `maxRun`": ({ dlock }) =>
    Effect.flip(dlock.fanout(key, Effect.never, { maxRun: 100 })),
  "a caller that gives up while another waits here": ({ dlock }) => {
    const call = dlock.fanout(key, Effect.sleep(500))
    return Effect.all([givenUp(call), call], { concurrency: 2 })
  },
  "following another process's job under `linger`": ({ dlock, other }) =>
    Effect.andThen(
      Effect.forkScoped(other.fanout(key, Effect.never)),
      Effect.delay(givenUp(dlock.fanout(key, Effect.void, { linger: 5_000 })), 1)
    ),
  "a job that runs without the store": ({ cut, dlock }) =>
    Effect.andThen(cut, givenUp(dlock.fanout(key, Effect.never, { onBackendError: "run", linger: 5_000 }))),
  "a leader that stops standing by": (setup) => whileHeld(setup, givenUp(setup.dlock.singleton(key, Effect.never)))
}

describe("`waitUntil` is not called after", () => {
  for (const [name, call] of Object.entries(harmless)) {
    test(name, () =>
      Effect.gen(function*() {
        const setup = yield* setUp()
        yield* call(setup)
        yield* Effect.sleep(1_000)
        assert.isEmpty(setup.pending)
      }))
  }
})

test("A cancelled read of a stale result blocks nobody, although it has claimed the refresh", () =>
  Effect.gen(function*() {
    const { dlock, freeze, other, pending } = yield* setUp({}, (store) => ({
      ...store,
      flights: {
        ...store.flights,
        readCached: (request) => Effect.andThen(store.flights.readCached(request), Effect.never)
      }
    }))
    const options = { keep: 50, stale: 500 }
    yield* other.fanout(key, Effect.succeed("old"), options)
    yield* Effect.andThen(Effect.delay(givenUp(dlock.fanout(key, Effect.never, options)), 100), freeze)
    assert.isEmpty(pending)
    const get = other.fanout(key, Effect.succeed("new"), options)
    const from = yield* now
    assert.deepStrictEqual([yield* get, yield* Effect.delay(get, 500), (yield* now) - from], ["old", "new", 500])
  }))

test("The promise includes what a nested call leaves behind after the outer job's request has ended", () =>
  Effect.gen(function*() {
    const { dlock, other, pending } = yield* setUp()
    const inner = dlock.fanout(key, Effect.ensuring(Effect.never, Effect.sleep(500)))
    yield* givenUp(dlock.fanout("outer", inner))
    yield* Effect.promise(() => pending[0]!)
    assert.strictEqual(yield* millisOf(other.fanout(key, Effect.void)), 0)
  }))

test("The same for a refresh that begins two jobs deep inside another refresh", () =>
  Effect.gen(function*() {
    const { dlock, other, pending } = yield* setUp()
    const page = dlock.fanout("page", dlock.fanout("middle", dlock.fanout(key, Effect.sleep(500), stale)), stale)
    yield* Effect.andThen(page, Effect.delay(page, 100))
    yield* Effect.promise(() => pending[0]!)
    assert.isAbove(yield* now, 1_100)
    assert.strictEqual(yield* millisOf(other.fanout(key, Effect.void)), 0)
  }))

test("The promise includes the message to the followers of a result that the store has refused", () =>
  Effect.gen(function*() {
    const full = new Dlock.BackendError({ operation: "finish", reason: "Refused", outcome: "NotApplied", cause: "OOM" })
    let areTold = false
    const refuse = () => Effect.sync(() => void (areTold = true))
    const { dlock, settling } = yield* setUp({}, (store) => ({
      ...store,
      flights: { ...store.flights, finish: () => Effect.fail(full), refuse }
    }))
    yield* dlock.fanout(key, Effect.void)
    assert.isFalse(areTold)
    yield* settling
    assert.isTrue(areTold)
  }).pipe(TestEdition.silent))

test("The promise waits for no other job, and not for the next run of its id", () =>
  Effect.gen(function*() {
    const { dlock, pending, settling } = yield* setUp()
    yield* givenUp(dlock.fanout("unrelated", Effect.never, { linger: "1 hour" }))
    pending.length = 0
    yield* givenUp(dlock.fanout(key, Effect.ensuring(Effect.never, Effect.sleep(500))))
    yield* Effect.forkScoped(Effect.delay(dlock.fanout(key, Effect.never), 100))
    assert.strictEqual(yield* settling, commandMillis + 500)
  }))

test("In an outage, the promise resolves when the first attempt has failed", () =>
  Effect.gen(function*() {
    const { cut, dlock, pending, settling } = yield* setUp()
    yield* dlock.withLock(cut, key, { awaitRelease: false })
    assert.strictEqual(yield* settling, commandMillis)
    // The join fails, and may have been carried out.
    yield* Effect.flip(dlock.fanout(key, Effect.void))
    assert.isAtMost(yield* settling, commandMillis)
    assert.isNotEmpty(pending)
  }).pipe(TestEdition.silent))

test("The same for a result that cannot be stored", () =>
  Effect.gen(function*() {
    const { cut, dlock, settling } = yield* setUp()
    yield* givenUp(dlock.fanout(key, Effect.delay(cut, 500), { linger: 5_000, keep: 500 }))
    assert.isBelow(yield* settling, 500)
  }).pipe(TestEdition.silent))

test("The promise has resolved when the layer has closed", () =>
  Effect.gen(function*() {
    const setup = yield* setUp()
    yield* givenUp(setup.dlock.fanout(key, Effect.never, { linger: "1 hour" }))
    yield* whileHeld(setup, givenUp(setup.dlock.withLock(Effect.void, key)))
    // Not even the store answers.
    yield* Effect.andThen(setup.freeze, setup.close)
    assert.lengthOf(setup.pending, 2)
    assert.strictEqual(yield* setup.settling, 0)
  }).pipe(TestEdition.silent))

const failures = {
  throws: () => {
    throw new Error("no request")
  },
  rejects: () => Promise.reject(new Error("no request"))
}

for (const [name, waitUntil] of Object.entries(failures)) {
  test(`A \`waitUntil\` that ${name} costs one warning, and fails no call`, () =>
    Effect.gen(function*() {
      const lines: Array<unknown> = []
      const { dlock } = yield* setUp({ waitUntil })
      yield* Effect.gen(function*() {
        assert.strictEqual(yield* dlock.withLock(Effect.succeed(1), key, { awaitRelease: false }), 1)
        const timedOut = yield* Effect.flip(Effect.timeout(dlock.fanout(key, Effect.never), 100))
        assert.match(timedOut._tag, /^Timeout/)
        yield* Effect.sleep(100)
      }).pipe(TestEdition.loggedTo(({ message }) => void lines.push(String(message))))
      assert.deepStrictEqual(lines, [
        "`waitUntil` has failed, so work can freeze with this process and block its key: \"no request\""
      ])
    }))
}
