/** One run of a job for many callers, in all processes. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { runInNewContext } from "node:vm"
import { Dlock } from "../../../src/index.js"
import type { Process, World } from "../../support/processes.js"
import { newKey, untilFollowers } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"

/** A job that ends when the test completes it. */
export const makeJob = <A, E = never>() => {
  const started = Effect.runSync(Deferred.make<void>())
  const outcome = Effect.runSync(Deferred.make<A, E>())
  let runs = 0
  let running = 0
  let most = 0
  let interrupted = 0
  const effect: Effect.Effect<A, E> = Effect.suspend(() => {
    runs++
    most = Math.max(most, ++running)
    return Effect.andThen(Deferred.succeed(started, undefined), Deferred.await(outcome))
  }).pipe(
    Effect.onInterrupt(() => Effect.sync(() => interrupted++)),
    Effect.ensuring(Effect.sync(() => running--))
  )
  const mustNotRun: typeof effect = Effect.die(new Error("The follower ran its own job"))
  return {
    effect,
    /** For a follower, which could otherwise miss the outcome and get an equal one from a second run. */
    mustNotRun,
    outcome,
    started: Deferred.await(started),
    runs: () => runs,
    /** The highest number of concurrent runs. */
    most: () => most,
    interrupted: () => interrupted
  }
}

class Sold extends Schema.TaggedError<Sold>()("Sold", { left: Schema.Number, at: Schema.Date }) {
  get words() {
    return `${this.left} left`
  }
}

const TypeId: unique symbol = Symbol.for("test/TypeId")
class Refused extends Data.TaggedError("Refused")<{ by: string; photo?: Uint8Array; cause?: Error }> {
  readonly [TypeId] = "test/TypeId"
}

class Missing extends Data.TaggedError("Missing")<{ readonly message: string }> {}

class Point {
  constructor(readonly x: number, readonly y: number) {}
}

class Square extends Point {
  get area() {
    return this.x * this.y
  }
}

/** Rows in the form that database drivers return. */
class Rows extends Array<{ readonly id: number }> {
  declare readonly command: string
  constructor(...rows: ReadonlyArray<{ readonly id: number }>) {
    super(...rows)
    Object.defineProperty(this, "command", { value: "SELECT", enumerable: false })
  }
}

type Search = Data.TaggedEnum<{ Found: { readonly name: string } }>
const { Found } = Data.taggedEnum<Search>()

class User extends Schema.Class<User>("User")({ name: Schema.String }) {}

const changedByJson = (): ReadonlyArray<readonly [words: string, value: unknown]> => {
  const circular: { self?: unknown } = {}
  circular.self = { list: [circular] }
  const deep = Array.from({ length: 100_000 }).reduce<unknown>((inner) => [inner], 1)
  const match = /b/.exec("abc")
  return [
    ["$ is an instance of BigInt", Object(1n)],
    ["$ is an instance of Number", Object(NaN)],
    ["$.a[1] is a symbol", { a: [Infinity, Symbol.iterator] }],
    ["$ is a function", () => 1],
    ["$[\"the word\"] is a symbol", { "the word": Symbol.iterator }],
    ["$.self.list[0] is an object that contains it", circular],
    ["$[1] is undefined in an array", Object.assign(Array(2), [1])],
    ["$[0] is undefined in an array", Array(1)],
    ["$ has properties beside its elements", match],
    ["$ has properties that are symbols", { [Symbol.iterator]: 1 }],
    ["$ has properties that are symbols, which JSON leaves out: Symbol(or)", { [Symbol("or")]: [1, 2] }],
    ["$.toJSON is a function", Object.defineProperty({}, "toJSON", { value: () => 1 })],
    ["$.at is an instance of Date with properties", { at: Object.assign(new Date(0), { zone: "UTC" }) }],
    ["$ is an instance of WeakMap", new WeakMap()],
    ["$.tags[0] is an instance of RegExp", { tags: new Set([/a/]) }],
    ["$.user.photo is an instance of Float32Array", { user: { photo: new Float32Array([1]) } }],
    ["$[0] is an instance of ArrayBuffer", [new ArrayBuffer(1)]],
    ["$.found is an object with properties that are not its own", { found: Option.some(1) }],
    ["$ is an object with properties that are not its own", Option.none()],
    ["$ is an object with properties that are not its own", Object.assign(Object.create({ inherited: 1 }), { own: 1 })],
    ["$ is an instance of Error", new Error("no")],
    ["$ is an instance of RegExp", /a/],
    ["$ is an instance of URL", new URL("http://a.example")],
    ["$ is an instance of Square", new Square(1, 2)],
    ["$ is an instance of User", new User({ name: "a" })],
    ["$ is an instance of String", Object("boxed")],
    ["$.toJSON is a function", { toJSON: () => 1 }],
    ["$ is an object with properties that are not its own", Object.create({ inherited: 1 })],
    ["Maximum call stack size exceeded", deep]
  ]
}

const keptByJson = (): ReadonlyArray<unknown> => [
  null,
  true,
  "\ud800 \u2028 \0 \"",
  Number.MIN_VALUE,
  Number.MAX_SAFE_INTEGER,
  [],
  {},
  [[], [{}], null],
  { "": { "\udfff": 1 }, constructor: "x", hasOwnProperty: 1, length: 3 },
  JSON.parse(`{ "__proto__": { "a": 1 } }`),
  {
    get twice() {
      return 2
    }
  },
  Array.from({ length: 2 }).fill(Object.freeze({ shared: 1 }))
]

const Ticket = Schema.Struct({ seat: Schema.Number, at: Schema.Date, tags: Schema.ReadonlySet(Schema.String) })
const schema = { success: Ticket, error: Sold }

export const sharing = (world: World) => {
  const { test } = world
  const two = Effect.gen(function*() {
    const start = yield* world.makeServer
    return [yield* start, yield* start] as const
  })
  const ask = <A, E>(process: Process, id: string, effect: Effect.Effect<A, E>, options?: any) =>
    Effect.forkChild(process.dlock.fanout(id, effect, options))

  describe(`shared outcomes on ${world.name}`, () => {
    test("A job runs once for the callers of two processes, and all get its value", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const job = makeJob<{ n: number }>()
        const fibers = [
          yield* ask(a, id, job.effect),
          yield* ask(a, id, job.effect),
          ...yield* Effect.tap(Effect.succeed([]), job.started),
          yield* ask(b, id, job.effect),
          yield* ask(b, id, job.effect)
        ]
        yield* untilFollowers(a.dlock, id, 1)
        // R32: the second caller of `b` gets the outcome only if the job ends measurably after it has arrived.
        yield* world.elapse(0.1)
        yield* Deferred.succeed(job.outcome, { n: 1 })
        const values = yield* Effect.forEach(fibers, Fiber.join)
        assert.deepStrictEqual(values, Array.from({ length: 4 }, () => ({ n: 1 })))
        assert.strictEqual(job.runs(), 1)
      }))

    test("G19: A call after the end starts a new flight, and never gets the previous outcome", () =>
      Effect.gen(function*() {
        const processes = yield* two
        const id = yield* newKey
        let n = 0
        const job = Effect.sync(() => ++n)
        for (let i = 1; i <= 6; i++) {
          assert.strictEqual(yield* processes[i % 2]!.dlock.fanout(id, job), i)
        }
      }))

    test("G42: A typed failure reaches all callers, with its tag and fields if there is no schema", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const job = makeJob<number, Sold>()
        const first = yield* ask(a, id, job.effect)
        yield* job.started
        const second = yield* ask(b, id, job.mustNotRun)
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.fail(job.outcome, new Sold({ left: 0, at: new Date(0) }))
          .pipe(Effect.ignore)
        for (const fiber of [first, second]) {
          const error: any = yield* Effect.flip(Fiber.join(fiber))
          // A Date is not JSON. The types forbid it, and here the error appears at run time.
          assert.strictEqual(error._tag, "FanoutError")
          assert.strictEqual(error.reason, "Encode")
        }
        const plain = yield* Effect.flip(a.dlock.fanout(id, Effect.fail(new Missing({ message: "none" }))))
        assert.deepStrictEqual({ ...plain as object }, {
          _tag: "Missing",
          name: "Missing",
          message: "none"
        } as never)
        assert.notInstanceOf(plain, Missing)
      }))

    test("G20: Values are equal and errors are instances for leader and followers if there is a schema", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const value = { seat: 7, at: new Date(5), tags: new Set(["x"]) }
        const job = makeJob<typeof value, Sold>()
        const first = yield* ask(a, id, job.effect, { schema })
        yield* job.started
        const second = yield* ask(b, id, job.mustNotRun, { schema })
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.succeed(job.outcome, value)
        assert.deepStrictEqual(yield* Fiber.join(first), value)
        assert.deepStrictEqual(yield* Fiber.join(second), value)

        const failing = makeJob<typeof value, Sold>()
        const third = yield* ask(a, id, failing.effect, { schema })
        yield* failing.started
        const fourth = yield* ask(b, id, failing.mustNotRun, { schema })
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.fail(failing.outcome, new Sold({ left: 3, at: new Date(9) }))
        for (const fiber of [third, fourth]) {
          const error = yield* Effect.flip(Fiber.join(fiber))
          assert.instanceOf(error, Sold)
          assert.strictEqual((error as Sold).words, "3 left")
          assert.deepStrictEqual((error as Sold).at, new Date(9))
        }
      }))

    for (
      const [name, exit] of [
        ["undefined", Exit.succeed(undefined)],
        ["null", Exit.succeed(null)],
        ["an empty string", Exit.succeed("")],
        ["the failure undefined", Exit.fail(undefined)],
        ["the failure null", Exit.fail(null)],
        ["the failure 0", Exit.fail(0)],
        ["the failure false", Exit.fail(false)]
      ] as ReadonlyArray<readonly [string, Exit.Exit<unknown, unknown>]>
    ) {
      test(`An outcome arrives unchanged: ${name}`, () =>
        Effect.gen(function*() {
          const [a, b] = yield* two
          const id = yield* newKey
          const job = makeJob<unknown, unknown>()
          const first = yield* ask(a, id, job.effect)
          yield* job.started
          const second = yield* ask(b, id, job.mustNotRun)
          yield* untilFollowers(a.dlock, id, 1)
          yield* Deferred.done(job.outcome, exit)
          assert.deepStrictEqual(yield* Fiber.await(first), exit)
          assert.deepStrictEqual(yield* Fiber.await(second), exit)
        }))
    }

    test("G42: A defect arrives as a defect with its name and message, and with its frames only where the job ran", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const job = makeJob<number>()
        const first = yield* ask(a, id, job.effect)
        yield* job.started
        const second = yield* ask(b, id, job.mustNotRun)
        yield* untilFollowers(a.dlock, id, 1)
        const thrown = new RangeError("out of seats")
        thrown.stack = "RangeError: out of seats\n    at secret.ts:1"
        yield* Deferred.die(job.outcome, thrown)
        for (const fiber of [first, second]) {
          const exit = yield* Fiber.await(fiber)
          assert(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
          const defect = Cause.squash(exit.cause) as Error
          assert.strictEqual(defect.name, "RangeError")
          assert.strictEqual(defect.message, "out of seats")
          assert.strictEqual(String(defect.stack).includes("secret.ts"), fiber === first)
        }
      }))

    test("G42: A job that throws at once is a defect for all callers, and the next call runs another", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const thrown = yield* Effect.exit(a.dlock.fanout(
          id,
          Effect.sync(() => {
            throw new Error("at once")
          })
        ))
        assert(Exit.isFailure(thrown))
        assert.include(Cause.pretty(thrown.cause), "at once")
        assert.strictEqual(yield* b.dlock.fanout(id, Effect.succeed(1)), 1)
      }))

    test("G43: A job that interrupts itself fails all callers with FanoutError", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const id = yield* newKey
        const error = yield* Effect.flip(a.dlock.fanout(id, Effect.interrupt))
        assert.strictEqual(error._tag, "FanoutError")
        assert(error instanceof Dlock.FanoutError)
        assert.strictEqual(error.reason, "Interrupted")
      }))

    test("G39: A value that JSON would change fails all callers at once with FanoutError, which names the place", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        for (const [words, value] of changedByJson()) {
          const id = yield* newKey
          const job = makeJob<unknown>()
          const first = yield* ask(a, id, job.effect)
          yield* job.started
          const second = yield* ask(b, id, job.mustNotRun)
          yield* untilFollowers(a.dlock, id, 1)
          yield* Deferred.succeed(job.outcome, value)
          for (const fiber of [first, second]) {
            const error: unknown = yield* Effect.flip(Fiber.join(fiber))
            assert(error instanceof Dlock.FanoutError, words)
            assert.strictEqual(error.reason, "Encode")
            assert.include(error.message, `: ${words}`)
          }
        }
      }))

    test("A value that JSON keeps arrives equal, whatever its parts are", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        for (const value of keptByJson()) {
          assert.deepStrictEqual(yield* a.dlock.fanout(yield* newKey, Effect.succeed(value)), value)
        }
        const changed: ReadonlyArray<readonly [unknown, unknown]> = [
          [-0, 0],
          [{ a: undefined, b: 1 }, { b: 1 }],
          [Object.assign(Object.create(null), { a: 1 }), { a: 1 }],
          // What `fetch` gives to a test that runs in a realm of its own.
          [runInNewContext(`({ a: [{}] })`), { a: [{}] }],
          [new Point(1, 2), { x: 1, y: 2 }],
          [new Rows({ id: 1 }, { id: 2 }), [{ id: 1 }, { id: 2 }]],
          [Found({ name: "x" }), { _tag: "Found", name: "x" }]
        ]
        for (const [value, arrives] of changed) {
          assert.deepStrictEqual(yield* a.dlock.fanout(yield* newKey, Effect.succeed(value)), arrives)
        }
      }))

    test("A value that a schema encodes must be storable as well", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const schema = { success: Schema.Struct({ photo: Schema.Any }), error: Schema.String }
        const photo = Effect.succeed({ photo: new Float32Array([1, 2]) })
        const error = yield* Effect.flip(a.dlock.fanout(yield* newKey, photo, { schema }))
        assert(error instanceof Dlock.FanoutError)
        assert.strictEqual(error.reason, "Encode")
        assert.include(error.message, "$.photo is an instance of Float32Array, which is not JSON. The schema must")
      }))

    test("Only the own fields of a failure count, and one that JSON would change fails all callers", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const failing = <E>(error: E) =>
          Effect.flatMap(newKey, (id) => Effect.flip<unknown, unknown, never>(a.dlock.fanout(id, Effect.fail(error))))
        const refused = yield* failing(new Refused({ by: "door", photo: new Uint8Array([1]) }))
        assert(refused instanceof Dlock.FanoutError)
        assert.strictEqual(refused.reason, "Encode")
        assert.include(
          refused.message,
          "$.photo is an instance of Uint8Array, which is not JSON. Pass the option `schema`."
        )
        const caused = yield* failing(new Refused({ by: "door", cause: new Error("inside") }))
        assert.deepStrictEqual(JSON.parse(JSON.stringify(caused)), {
          _tag: "Refused",
          by: "door",
          name: "Refused",
          message: "",
          cause: { name: "Error", message: "inside" }
        })
        assert.deepStrictEqual(yield* failing(Found({ name: "x" })), { _tag: "Found", name: "x" })
      }))

    test("G40: A value that does not decode fails with FanoutError, also for the leader's callers", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        const job = makeJob<{ readonly seat: number }>()
        const strict = { success: Schema.Struct({ seat: Schema.String }), error: Schema.Never }
        const first = yield* ask(a, id, job.effect)
        yield* job.started
        const second = yield* ask(b, id, job.mustNotRun, { schema: strict })
        const third = yield* ask(a, id, job.effect, { schema: strict })
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.succeed(job.outcome, { seat: 1 })
        assert.deepStrictEqual(yield* Fiber.join(first), { seat: 1 })
        for (const fiber of [second, third]) {
          const error = yield* Effect.flip(Fiber.join(fiber))
          assert(error instanceof Dlock.FanoutError)
          assert.strictEqual(error.reason, "Decode")
        }
      }))

    test("G39: An outcome over 64 KB arrives whole, and one over the limit stays in its process", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        for (
          const [length, fails] of [[65_000, false], [70_000, false], [500_000, false], [1_100_000, true]] as const
        ) {
          const id = yield* newKey
          const job = makeJob<string>()
          const first = yield* ask(a, id, job.effect)
          yield* job.started
          const second = yield* ask(b, id, job.mustNotRun)
          yield* untilFollowers(a.dlock, id, 1)
          const value = "é\"/\u007f".repeat(length / 4)
          const bytes = new TextEncoder().encode(JSON.stringify(value)).length
          yield* Deferred.succeed(job.outcome, value)
          for (const fiber of [first, second]) {
            const exit = yield* Fiber.await(fiber)
            if (!fails || fiber === first) {
              assert(Exit.isSuccess(exit) && exit.value === value, `${bytes} bytes`)
            } else {
              assert(Exit.isFailure(exit) && !Cause.hasDies(exit.cause))
              assert.strictEqual((Cause.squash(exit.cause) as any).reason, "TooLarge")
            }
          }
        }
      }))

    test("`forget` makes the next call of any process run the job, and keeps earlier runs out of the cache", () =>
      Effect.gen(function*() {
        const process = yield* world.makeServer
        const [a, b, id] = yield* Effect.all([process, process, newKey])
        let runs = 0
        const cached = (process: Process) =>
          process.dlock.fanout(id, Effect.sync(() => ++runs), { keep: world.ttlMillis * 2 })
        assert.deepStrictEqual([yield* cached(a), yield* cached(b)], [1, 1])
        yield* b.dlock.forget(id)
        assert.deepStrictEqual([yield* cached(a), yield* cached(b)], [2, 2])
        yield* a.dlock.forget(id)

        const job = makeJob<number>()
        const early = yield* Effect.forkChild(a.dlock.fanout(id, job.effect, { keep: world.ttlMillis * 2 }))
        yield* job.started
        yield* b.dlock.forget(id)
        const late = yield* Effect.forkChild(cached(b))
        yield* untilFollowers(a.dlock, id, 1)
        yield* Deferred.succeed(job.outcome, -1)
        assert.deepStrictEqual([yield* Fiber.join(early), yield* Fiber.join(late)], [-1, 3])
        assert.deepStrictEqual([yield* cached(b), yield* cached(a)], [3, 3])
      }))

    test("`keep` caches the outcome for that long, for callers that ask for it", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        let n = 0
        const job = Effect.sync(() => ++n)
        const keep = { keep: world.ttlMillis * 2 }
        assert.strictEqual(yield* a.dlock.fanout(id, job, keep), 1)
        assert.strictEqual(yield* b.dlock.fanout(id, job, keep), 1)
        assert.strictEqual(yield* a.dlock.fanout(id, job), 2)
        assert.strictEqual(yield* b.dlock.fanout(id, job, keep), 1)
        yield* world.elapse(2.1)
        assert.strictEqual(yield* b.dlock.fanout(id, job, keep), 3)
        // Failures are not cached.
        const other = yield* newKey
        let tries = 0
        const failing = Effect.suspend(() => ++tries === 1 ? Effect.fail("no") : Effect.succeed(tries))
        assert.strictEqual(yield* Effect.flip(a.dlock.fanout(other, failing, keep)), "no")
        assert.strictEqual(yield* a.dlock.fanout(other, failing, keep), 2)
        // An outcome that cannot be shared is not cached either.
        const third = yield* newKey
        assert.strictEqual((yield* Effect.flip(a.dlock.fanout(third, Effect.succeed(/a/), keep)))._tag, "FanoutError")
        assert.strictEqual(yield* b.dlock.fanout(third, Effect.succeed(1), keep), 1)
      }))

    test("A job can be piped into `fanout` or be its argument, with and without options", () =>
      Effect.gen(function*() {
        const [a, b] = yield* two
        const id = yield* newKey
        let runs = 0
        const job = Effect.sync(() => new Date(++runs))
        const options = { schema: { success: Schema.Date, error: Schema.Never }, keep: "1 minute" } as const
        const values = [
          yield* Dlock.fanout(id, job, options).pipe(Effect.provideService(Dlock.Dlock, a.dlock)),
          yield* job.pipe(Dlock.fanout(id, options), Effect.provideService(Dlock.Dlock, b.dlock))
        ]
        assert.deepStrictEqual(values, [new Date(1), new Date(1)])
        const plain = Effect.sync(() => ++runs).pipe(Dlock.fanout(id), Effect.provideService(Dlock.Dlock, a.dlock))
        assert.deepStrictEqual([yield* plain, yield* plain], [2, 3])
      }))

    test("Flights with different ids, prefixes and kinds are independent, and an illegal id is refused", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const id = yield* newKey
        const inside = Effect.flatMap(Effect.scoped(a.dlock.once(id)), () => Effect.succeed(1))
        assert.strictEqual(yield* a.dlock.fanout(id, inside), 1)
        assert.strictEqual((yield* Effect.flip(a.dlock.fanout("", Effect.succeed(1))))._tag, "InvalidKeyError")
      }))
  })

  // These fibers would stall the event loop for the tests beside them, whose leases and commands have time limits.
  describe(`many callers on ${world.name}`, { concurrent: false }, () => {
    test("G28: A job runs once for 10,000 callers of one process, and a caller that leaves does not affect the others", () =>
      Effect.gen(function*() {
        const [a] = yield* two
        const id = yield* newKey
        const job = makeJob<number>()
        const fibers = yield* Effect.forEach(Array.from({ length: 10_000 }), () => ask(a, id, job.effect))
        yield* job.started
        for (const fiber of fibers.slice(0, 5_000)) yield* TestEdition.interruptFork(fiber)
        yield* Effect.forEach(fibers.slice(0, 5_000), Fiber.await)
        yield* runForkedFibers
        yield* Deferred.succeed(job.outcome, 1)
        const exits = yield* Effect.forEach(fibers, Fiber.await)
        assert.strictEqual(exits.filter(Exit.isSuccess).length, 5_000)
        assert.strictEqual(job.runs(), 1)
        assert.strictEqual(job.interrupted(), 0)
      }))
  })
}
