/** What errors and handles show when they are printed or logged. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as fs from "node:fs"
import { inspect } from "node:util"
import { Dlock, DlockError } from "../../../src/index.js"

const thisFile = "errors.isolated.test.ts"
const lines = fs.readFileSync(new URL(import.meta.url), "utf8").split("\n")

const causeOf = <E, R>(effect: Effect.Effect<unknown, E, R>): Effect.Effect<Cause.Cause<E>, never, R> =>
  Effect.map(Effect.exit(effect), (exit) => Exit.isFailure(exit) ? exit.cause : Cause.empty)

const framesOf = (text: string): ReadonlyArray<string> => text.split("\n").filter((line) => /^ +at /.test(line))

const semaphore = Dlock.semaphore("s", { permits: 1 })
const both = Dlock.readWriteLock("held", { wait: 10 })
const released = Effect.tap(Dlock.once("free"), (lock) => lock.release)

const calls: Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock | Scope.Scope>> = {
  "Dlock.once": Dlock.once("held"),
  "Dlock.lock": Dlock.lock("held", { wait: 10 }),
  "Dlock.multi": Dlock.multi("held", "other"),
  "Dlock.withLock": Effect.void.pipe(Dlock.withLock("held", { wait: 10 })),
  "Dlock.withLockIfAvailable": Dlock.withLockIfAvailable(Effect.void, ""),
  "Dlock.withMulti": Dlock.withMulti(Effect.void, ["held"], { wait: 0 }),
  "Dlock.singleton": Effect.void.pipe(Dlock.singleton("held", { wait: 0 })),
  "Dlock.semaphore": Dlock.semaphore(""),
  "Dlock.readWriteLock": Dlock.readWriteLock(""),
  "Dlock.inspect": Dlock.inspect(""),
  "Dlock.askRelease": Dlock.askRelease(""),
  "Dlock.forceRelease": Dlock.forceRelease(""),
  "Dlock.fanout": Dlock.fanout("", Effect.void),
  "semaphore.take": Effect.flatMap(semaphore, (semaphore) => semaphore.take(2)),
  "semaphore.tryTake": Effect.flatMap(semaphore, (semaphore) => semaphore.tryTake(2)),
  "semaphore.withPermits": Effect.flatMap(semaphore, (semaphore) => Effect.void.pipe(semaphore.withPermits(2))),
  "semaphore.withPermitsIfAvailable": Effect.flatMap(semaphore, (s) => s.withPermitsIfAvailable(2)(Effect.void)),
  "readWriteLock.read": Effect.flatMap(both, (both) => both.read),
  "readWriteLock.write": Effect.flatMap(both, (both) => both.write),
  "readWriteLock.withRead": Effect.flatMap(both, (both) => Effect.void.pipe(both.withRead)),
  "readWriteLock.withWrite": Effect.flatMap(both, (both) => Effect.void.pipe(both.withWrite)),
  "lock.check": Effect.flatMap(released, (lock) => lock.check),
  "lock.lost": Effect.flatMap(released, (lock) => lock.lost),
  "lock.extend": Effect.flatMap(released, (lock) => lock.extend()),
  "lock.guard": Effect.flatMap(released, (lock) => Effect.void.pipe(lock.guard))
}

/** Another caller holds it, as a lock and as a read-write lock. */
const heldElsewhere = Effect.gen(function*() {
  const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
  yield* Scope.provide(Dlock.once("held", { metadata: "host-1" }), scope)
  yield* Scope.provide(Effect.flatMap(Dlock.readWriteLock("held"), (both) => both.write), scope)
})

const run = <A, E>(effect: Effect.Effect<A, E, Dlock.Dlock | Scope.Scope>): Effect.Effect<A, unknown> =>
  Effect.andThen(heldElsewhere, effect).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory))

describe("the line of the call in an error", () => {
  for (const [name, call] of Object.entries(calls)) {
    it.live(`An error of ${name} shows the line of the call, and no line of this library`, () =>
      Effect.gen(function*() {
        const cause = yield* causeOf(call)
        const error = Cause.squash(cause)
        assert.instanceOf(error, Error)
        for (const printed of [Cause.pretty(cause), inspect(error), `${(error as Error).stack}`]) {
          const [frame = "", ...others] = framesOf(printed)
          assert.deepStrictEqual(others, [], printed)
          const [, file = "", line = ""] = new RegExp(`at ${name} \\(.*?([^/]+):(\\d+):\\d+\\)`).exec(frame) ?? []
          assert.strictEqual(file, thisFile, printed)
          const word = name.slice(name.indexOf(".") + 1)
          assert.include(lines[Number(line) - 1], word)
        }
      }).pipe(run))
  }
})

describe("a call that has not recorded its line", () => {
  const failing: Record<string, (dlock: Dlock.Service) => Effect.Effect<unknown, unknown, Scope.Scope>> = {
    "an invalid key": (dlock) => dlock.lock(""),
    "an invalid option": (dlock) => dlock.lock("free", { ttl: 1 }),
    "a held key": (dlock) => dlock.once("held"),
    "a key that it already holds": (dlock) => Effect.andThen(dlock.lock("free"), dlock.lock("free"))
  }
  for (const [what, call] of Object.entries(failing)) {
    it.live(`A service call with ${what} fails without any stack frames of this library`, () =>
      Effect.gen(function*() {
        const error = Cause.squash(yield* causeOf(call(yield* Dlock.Dlock)))
        assert.instanceOf(error, Error)
        assert.deepStrictEqual(framesOf(inspect(error)), [])
        assert.strictEqual(error.stack, `${error.name}: ${error.message}`)
      }).pipe(run))
  }
})

describe("the line of a call inside of another one", () => {
  it.live("An error shows the line of the call that failed, when that is inside of another one", () =>
    Effect.gen(function*() {
      const cause = yield* causeOf(Dlock.withLock(Dlock.withLock(Effect.scoped(Dlock.once("held")), "a"), "b"))
      assert.deepStrictEqual(framesOf(Cause.pretty(cause)).map((frame) => frame.split(" (")[0]), ["    at Dlock.once"])
    }).pipe(run))

  it.live("An error shows the line of an invalid option", () =>
    Effect.gen(function*() {
      const cause = yield* causeOf(Dlock.withLock(Effect.void, "a", { ttl: 1 }))
      assert.match(
        Cause.pretty(cause),
        /^TypeError: effect-dlock: option `ttl`.*\n {4}at Dlock\.withLock \(.*errors\.isolated\.test\.ts/
      )
    }).pipe(run))

  it.live("An error shows the line of an invalid option of `fanout`, in both forms", () =>
    Effect.gen(function*() {
      const options = { ttl: 1 }
      for (const call of [Dlock.fanout("a", Effect.void, options), Effect.void.pipe(Dlock.fanout("a", options))]) {
        assert.match(
          Cause.pretty(yield* causeOf(call)),
          /option `ttl`.*\n {4}at Dlock\.fanout \(.*errors\.isolated\.test\.ts/
        )
      }
    }).pipe(run))

  it.live("An error shows the caller's own spans, whatever its kind", () =>
    Effect.gen(function*() {
      const charge = Effect.fn("charge")(function*() {
        yield* Effect.scoped(Dlock.once("held"))
      })
      assert.match(
        Cause.pretty(yield* causeOf(charge())),
        /at Dlock\.once \(.*\n {4}at charge \(.*errors\.isolated\.test\.ts/
      )
      const down = Dlock.layerRedis({ url: "redis://127.0.0.1:1", commandTimeout: 50 })
      const cause = yield* causeOf(charge().pipe(Effect.provide(down), TestEdition.silent))
      assert.match(
        Cause.pretty(cause),
        /^BackendError.*\n {4}at Dlock\.once \(.*\n {4}at charge \(.*errors\.isolated\.test\.ts/
      )
      assert.lengthOf(framesOf(inspect(Cause.squash(cause))), 1, "nor have the causes frames of this library")
    }).pipe(run))

  it.live("An error does not show one caller's line to another caller of the same shared job", () =>
    Effect.gen(function*() {
      const job = Effect.delay(Effect.succeed(Array<number>(1)), 20)
      const ask = Dlock.fanout("shared", job)
      const [one, two] = yield* Effect.all([causeOf(ask), causeOf(Dlock.fanout("shared", job))], { concurrency: 2 })
      for (const cause of [one, two]) {
        assert.instanceOf(Cause.squash(cause), DlockError.FanoutError)
        assert.deepStrictEqual(framesOf(Cause.pretty(cause)), [])
      }
    }).pipe(run))

  it.live("Every call of a quiet program looks for its line, and few of a busy one", () =>
    Effect.gen(function*() {
      const { captureStackTrace } = Error
      let looked = 0
      Error.captureStackTrace = (target, from) => {
        looked++
        captureStackTrace(target, from)
      }
      const call = Effect.suspend(() => Effect.scoped(Dlock.once("busy")))
      const started = performance.now()
      yield* Effect.repeat(call, { times: 5_000 })
      const millis = performance.now() - started
      const busy = looked
      yield* Effect.sleep(20)
      yield* call
      looked = 0
      for (let i = 0; i < 10; i++) yield* Effect.andThen(call, Effect.sleep(2))
      Error.captureStackTrace = captureStackTrace
      // At most 200 that were left, and one more for each millisecond.
      assert.isAtMost(busy, 200 + millis)
      assert.strictEqual(looked, 10)
    }).pipe(run))
})

describe("an error that is logged as a value", () => {
  const holder = new DlockError.LockAcquisitionError({
    key: "k",
    reason: "Held",
    waited: Duration.zero,
    holder: "host-1"
  })
  const errors = [
    holder,
    new DlockError.MultiLockError({ keys: ["k", "l"], failed: [holder] }),
    new DlockError.LockLostError({ keys: ["k"], reason: "MaxHold", fencingToken: 1 }),
    new DlockError.BackendError({
      operation: "once",
      reason: "Refused",
      outcome: "NotApplied",
      cause: new Error("NOPERM")
    }),
    new DlockError.InvalidKeyError({ key: "", reason: "Empty" }),
    new DlockError.FanoutError({ id: "k", reason: "TooLarge", cause: new RangeError("5 bytes") })
  ]
  for (const error of errors) {
    it.effect(`${error._tag} shows its message first when it is logged as a value`, () =>
      Effect.gen(function*() {
        const { message, ...fields } = JSON.parse(JSON.stringify(error)) as Record<string, unknown>
        assert.strictEqual(Object.keys(JSON.parse(JSON.stringify(error)) as object)[0], "message")
        assert.strictEqual(message, error.message)
        assert.strictEqual(fields["_tag"], error._tag)
        if ("cause" in error) {
          const { message, name } = error.cause as Error
          assert.deepStrictEqual(fields["cause"], { name, message })
        }
        const written: Array<string> = []
        yield* Effect.logError("it failed", { error }).pipe(TestEdition.loggedAsJson((line) => void written.push(line)))
        assert.include(written[0], JSON.stringify(error.message))
      }))
  }
})

describe("an error message", () => {
  it.live("An error message gives no advice that does not fit the call", () =>
    Effect.forEach(
      [calls["Dlock.withMulti"]!, calls["Dlock.singleton"]!, calls["Dlock.once"]!],
      (call) =>
        Effect.map(causeOf(call), (cause) => {
          const { message } = Cause.squash(cause) as Error
          assert.match(message, /"held" is held by host-1, for at most .* if not renewed\. Try again later\.$/)
        })
    ).pipe(run))

  it("The error of a `forget` says that the call is repeated, unless Redis has refused it", () => {
    const messageOf = (reason: DlockError.BackendError["reason"]) =>
      new DlockError.BackendError({ operation: "forget", reason, outcome: "NotApplied", cause: "no" }).message
    assert.match(messageOf("Unreachable"), /may still be cached\. A process that keeps running repeats this call/)
    assert.match(messageOf("Refused"), /Nothing was changed\.$/)
  })

  it("An error has a message even if its cause cannot be converted to text", () => {
    const cause: unknown = Object.create(null)
    const options = { operation: "once", reason: "Refused", outcome: "NotApplied", cause } as const
    assert.match(
      new DlockError.BackendError(options).message,
      /^once failed: Redis refused: .+\. Nothing was changed\.$/
    )
    assert.match(new DlockError.FanoutError({ id: "k", reason: "Decode", cause }).message, /cannot be read: .+/)
  })

  it.live("An error about several keys names each that was held, and says once what to do", () =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      yield* Scope.provide(Dlock.once("too"), scope)
      const { message } = Cause.squash(yield* causeOf(Dlock.multi("free", "held", "too"))) as Error
      assert.match(
        message,
        /^None of 3 keys were acquired\. "held" is held by host-1, [^.]*\. "too" is held, [^.]*\. Try again later\.$/
      )
      yield* Scope.close(scope, Exit.void)
    }).pipe(run))
})

describe("a printed handle", () => {
  it.live("A printed handle shows its key, and not its token", () =>
    Effect.gen(function*() {
      const [semaphore, both] = yield* Effect.all([Dlock.semaphore("printed"), Dlock.readWriteLock("printed")])
      const locks = [
        yield* Dlock.once("printed"),
        yield* semaphore.take(),
        yield* both.write
      ]
      const multi = yield* Dlock.multi("printed too")
      const tokens = locks.map((lock) => lock.token)
      for (const handle of [...locks, multi, semaphore, both]) {
        for (const printed of [inspect(handle, { depth: 9 }), String(handle), JSON.stringify(handle), `${handle}`]) {
          assert.include(printed, "printed")
          for (const token of tokens) assert.notInclude(printed, token)
        }
      }
      for (const lock of locks) assert.include(String(lock), String(lock.fencingToken))
    }).pipe(run))

  it.live("A printed context that was captured under a lock shows no token", () =>
    Dlock.withLock(
      (lock) =>
        Effect.map(Effect.context<never>(), (context) => {
          for (const printed of [inspect(context, { depth: 9, showHidden: true }), JSON.stringify(context)]) {
            assert.notInclude(printed, lock.token)
          }
        }),
      "k"
    ).pipe(run))
})

it.live("An error's original stack is replaced without being formatted, because formatting is slow", () =>
  Effect.gen(function*() {
    yield* Dlock.lock("k")
    const formatted: Array<unknown> = []
    const { prepareStackTrace } = Error
    yield* Effect.addFinalizer(() => Effect.sync(() => void (Error.prepareStackTrace = prepareStackTrace)))
    Error.prepareStackTrace = (error) => String(formatted.push(error))
    assert.notInclude(formatted, yield* Effect.flip(Dlock.lock("k", { wait: 1, reentrant: "wait" })))
  }).pipe(Effect.provide(Dlock.layerMemory)))

// This comes last, because it uses up the lines that calls may record.
it.live("Calls record their lines again after a burst, even in a program that acquires no locks", () =>
  Effect.gen(function*() {
    const burst = Array.from({ length: 5_000 }, () => Dlock.inspect(""))
    const printed = yield* Effect.forEach(burst, (call) => Effect.map(causeOf(call), Cause.pretty))
    assert.isTrue(printed.some((text) => framesOf(text).length === 0))
    yield* Effect.sleep(5)
    assert.match(Cause.pretty(yield* causeOf(Dlock.inspect(""))), /at Dlock\.inspect \(.*errors\.isolated\.test\.ts/)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("A call without a scope dies before it acquires a lock or leads a flight", () =>
  Effect.gen(function*() {
    const context = Context.make(Dlock.Dlock, yield* Dlock.Dlock)
    // SAFETY: a program in JavaScript can run them without a scope.
    const calls = [Dlock.lock("k"), Dlock.push<void, never, never>("id", () => Effect.void)] as Array<
      Effect.Effect<unknown, unknown, Dlock.Dlock>
    >
    for (const call of calls) {
      assert.isTrue(Exit.isFailure(yield* Effect.promise(() => Effect.runPromiseExit(Effect.provide(call, context)))))
    }
    yield* Dlock.withLock(Effect.void, "k", { wait: 0 })
    yield* Effect.scoped(Dlock.push<void, never, never>("id", () => Effect.void))
  }).pipe(Effect.provide(Dlock.layerMemory)))
