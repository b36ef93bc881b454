/** What callers and the log see of a job's failure in the process that ran it. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { inspect } from "node:util"
import type { Fanout } from "../../../src/index.js"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { untilFollowers } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"

class NotFound extends Data.TaggedError("NotFound")<{ readonly id?: number; readonly cause?: unknown }> {}
class Denied extends Schema.TaggedError<Denied>()("Denied", { token: Schema.String }) {}

const secret = "s3cret"
const response = { status: 401, headers: { authorization: secret } }
const User = Schema.NullOr(Schema.Struct({ surname: Schema.String }))
const schema = { success: User, error: Denied }
const badRow = { surname: 1, apiKey: secret }
const parse = Schema.decodeUnknownEffect(User)

// The tests look for the names of these functions in stacks.
const connect = () => new Error("socket hang up")
const markPaid = () => Object.assign(new TypeError("no order", { cause: connect() }), { code: "E_ORDER", response })
const logIn = () => new Denied({ token: secret })

type Job = Effect.Effect<unknown, unknown, Dlock.Dlock>

/** Also takes the jobs that the compiler would refuse. */
const share = (job: Job, options?: Fanout.AnyOptions, id = "id"): Job =>
  Dlock.fanout(id, job as Effect.Effect<null, never, Dlock.Dlock>, options as Fanout.Options)

const errorOf = (call: Job) =>
  Effect.matchCause(call, { onFailure: (cause) => Cause.squash(cause) as Error, onSuccess: () => assert.fail() })

/** `log` has all that a logger has got so far. */
const test = (
  name: string,
  run: (log: Effect.Effect<string>) => Effect.Effect<void, unknown, Dlock.Dlock | Scope.Scope>
) =>
  it.effect(name, () => {
    const lines: Array<string> = []
    return Effect.scoped(run(Effect.map(runForkedFibers, () => lines.join("\n")))).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.loggedTo(({ cause, message }) => lines.push(`${inspect(message, { depth: 20 })} ${cause}`))
    )
  })

describe("a caller", () => {
  test("G42: gets the frames of a defect and of its cause, but no other fields", () =>
    Effect.map(errorOf(share(Effect.die(markPaid()))), (error) => {
      assert.match(String(error.stack), /^TypeError: no order\n +at markPaid/)
      assert.match(Object(error.cause).stack, /at connect/)
      assert.notInclude(inspect(error), secret)
    }))

  test("G42: gets the frames of a failure with a schema", () =>
    Effect.map(errorOf(share(Effect.fail(logIn()), { schema })), ({ stack }) => assert.include(stack, "logIn")))

  test("gets only the fields of a failure without a schema, and the frames of the job", () =>
    Effect.gen(function*() {
      const lookUp = () => new NotFound({ id: 1 })
      const error = yield* errorOf(share(Effect.fail(lookUp())))
      assert.sameMembers(Object.keys(error), ["_tag", "name", "message", "id"])
      assert.include(error.stack, "lookUp")
      assert.strictEqual(yield* Effect.flip(share(Effect.fail("no"))), "no")
    }))

  test("does not get a message that the job has scrubbed", () =>
    Effect.gen(function*() {
      const error = new Error(`cannot log in\nwith ${secret}\n    at ${secret}`)
      assert.include(error.stack, secret)
      error.message = "cannot log in"
      assert.notInclude(inspect(yield* errorOf(share(Effect.die(error)))), secret)
    }))
})

describe("the log", () => {
  for (const [kind, first] of Object.entries({ failure: Cause.fail("declined"), defect: Cause.die("declined") })) {
    test(`has the defects that follow a ${kind}`, (log) =>
      Effect.gen(function*() {
        const cleanups = Cause.combine(Cause.die(markPaid()), Cause.die(logIn()))
        yield* Effect.exit(share(Effect.failCause(Cause.combine(first, cleanups))))
        assert.match(yield* log, /also had a defect.*markPaid.*logIn/s)
        for (const text of ["declined", secret]) assert.notInclude(yield* log, text)
      }))
  }

  test("has each further defect once, and at most three", (log) =>
    Effect.gen(function*() {
      const dieOf = (...messages: ReadonlyArray<string>) =>
        Effect.failCause(messages.map((message) => Cause.die(new Error(message))).reduce((a, b) => Cause.combine(a, b)))
      yield* Effect.exit(share(dieOf("same", "same", "same")))
      assert.isEmpty(yield* log)
      yield* Effect.exit(share(dieOf("row 1", "row 2", "row 2", "row 3", "row 4", "row 5")))
      assert.deepStrictEqual([...new Set((yield* log).match(/row \d/g))], ["row 2", "row 3", "row 4"])
    }))

  test("has nothing that callers get, or have cancelled", (log) =>
    Effect.gen(function*() {
      yield* Effect.exit(share(Effect.die(markPaid())))
      yield* Effect.exit(share(Effect.failCause(Cause.combine(Cause.fail("a"), Cause.fail("b")))))
      const cleanup = Effect.failCause(Cause.combine(Cause.die("aborted"), Cause.die("closed")))
      const caller = yield* Effect.forkChild(share(Effect.ensuring(Effect.never, cleanup)))
      yield* Effect.andThen(runForkedFibers, Fiber.interrupt(caller))
      assert.isEmpty(yield* log)
    }))

  test("keeps a schema's message in the line of a leader", (log) =>
    Effect.gen(function*() {
      yield* Layer.build(Singleton.layer("leader", parse({})))
      assert.include(yield* log, "surname")
    }))
})

const lingering = (job: Job, options?: Fanout.AnyOptions) =>
  Effect.gen(function*() {
    const caller = yield* Effect.forkChild(share(Effect.delay(job, 100), { ...options, linger: 5_000 }))
    yield* Effect.andThen(runForkedFibers, Fiber.interrupt(caller))
    yield* TestClock.adjust(100)
  })

const cached = { keep: 10, stale: 60_000 }

const refreshing = (job: Job, options?: Fanout.AnyOptions) =>
  Effect.gen(function*() {
    yield* share(Effect.succeed(null), { ...options, ...cached })
    yield* TestClock.adjust(20)
    yield* share(job, { ...options, ...cached })
  })

const inInnerRuntime = (job: Effect.Effect<unknown, unknown>): Job => Effect.promise(() => Effect.runPromise(job))

/** Keeps only the message of the job's error, so that neither a class nor a name shows where it comes from. */
const wrapped = (job: Job, label = ""): Job =>
  Effect.flatMap(errorOf(job), ({ message }) => Effect.die(new Error(`${label}${message}`)))

const throwing = (message: string): Job => Effect.die(new Error(message))

const parseName = (surname: unknown): Job =>
  Effect.sync(() => Schema.decodeUnknownSync(Schema.Struct({ surname: Schema.String }))({ surname }))

/** As Zod prints them. */
const issues = JSON.stringify(
  [{ code: "invalid_type", path: ["surname"], message: "Required", input: secret }],
  null,
  2
)

const failures: ReadonlyArray<readonly [string, Job, RegExp, Fanout.AnyOptions?]> = [
  ["a defect", Effect.die(markPaid()), /TypeError: no order.*markPaid/s],
  ["a failure", Effect.fail(markPaid()), /TypeError: no order.*markPaid/s],
  ["a failure that the schema lacks", Effect.fail(markPaid()), /no order.*markPaid/s, { schema }],
  ["a rejection with an object", Effect.die(response), /failed/],
  ["an object from an inner runtime", Effect.sync(() => Effect.runSync(Effect.fail(response))), /failed/],
  ["an object as a cause", Effect.fail(new NotFound({ cause: response })), /NotFound/],
  ["a schema's error", Effect.fail(logIn()), /Denied.*logIn/s, { schema }],
  ["a result that is not JSON", Effect.succeed({ secret, pattern: /a/ }), /pattern/],
  ["a result that the schema refuses", Effect.succeed(badRow), /cannot be sent/, { schema }],
  ["a parse error", Effect.orDie(parse(badRow)), /ParseError|SchemaError/],
  ["a parse error as a cause", Effect.mapError(parse(badRow), (cause) => new NotFound({ cause })), /NotFound/],
  ["an interruption", Effect.interrupt, /it was interrupted/],
  ["an inner job's bad row", share(Effect.succeed(badRow), { schema }, "inner"), /"inner" cannot be sent/],
  ["an inner job's parse error", share(Effect.orDie(parse(badRow)), {}, "inner"), /ParseError|SchemaError/],
  ["an inner job's schema error", share(Effect.die(logIn()), {}, "inner"), /Denied/],
  ["an inner job's rejection", share(Effect.die(response), {}, "inner"), /failed/],
  ["an inner runtime's rejection", inInnerRuntime(Effect.fail(response)), /failed/],
  ["an inner runtime's list", inInnerRuntime(Effect.fail([[1], secret])), /failed/],
  ["a schema's error as a defect", Effect.die(logIn()), /Denied/],
  ["an object from `prettyErrors`", Effect.die(Cause.prettyErrors(Cause.fail(response))[0]), /failed/],
  ["the wrapped message of an object", wrapped(inInnerRuntime(Effect.fail(response))), /failed/],
  ["the wrapped message of a list", wrapped(inInnerRuntime(Effect.fail([{ path: [secret] }]))), /failed/],
  ["the wrapped message of a schema", wrapped(parseName(response)), /failed/],
  ["the message of a schema behind a label", wrapped(parseName([secret]), "[billing] "), /failed/],
  ["a schema's text between labels", throwing(`[billing] Expected number, actual "${secret}" [429]`), /left out/],
  ["a message that is a JSON object", throwing(JSON.stringify(response)), /the text is left out/],
  ["a JSON object behind words", throwing(`Billing replied ${JSON.stringify({ code: "quota" })}`), /quota/],
  ["a message between labels", throwing("[billing] quota exceeded [429]"), /\[billing\] quota exceeded \[429\]/],
  ["quotes and lines between labels", throwing(`[billing] plan "pro"\nexceeded [429]`), /exceeded/],
  ["a JSON object with a line break", throwing(`${JSON.stringify(response)}\n`), /the text is left out/],
  ["a list that Node has printed", throwing(inspect([[secret], [1]])), /the text is left out/],
  ["Zod's list of issues", throwing(issues), /invalid_type.*surname/s],
  ["indented rows that have a path", throwing(JSON.stringify([{ path: ["a"], secret }], null, 2)), /failed/]
]

describe.each(Object.entries({ lingering, refreshing }))("the line of a %s job", (_, run) => {
  for (const [name, job, expected, options] of failures) {
    test(`explains ${name}, and shows no value`, (log) =>
      Effect.gen(function*() {
        yield* run(job, options)
        assert.match(yield* log, expected)
        assert.notInclude(yield* log, secret)
      }))
  }
})

test("The line of a refresh says that it has exceeded `maxRun`", (log) =>
  Effect.gen(function*() {
    yield* refreshing(Effect.never, { maxRun: 200 })
    yield* Effect.andThen(runForkedFibers, TestClock.adjust(200))
    assert.match(yield* log, /The refresh.*maxRun/s)
  }))

test("The line of a refresh shows nothing of another process's error", (log) =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const store = yield* server.connect("here")
    // The other process begins its run between the stale read and the join of the refresh.
    const join: typeof store.flights.join = (request) =>
      Effect.delay(Effect.suspend(() => store.flights.join(request)), 10)
    const here = yield* Assembly.make({ ...store, flights: { ...store.flights, join } }, {})
    const there = yield* Assembly.make(yield* server.connect("there"), {})
    const outcome = yield* Deferred.make<null>()
    yield* there.fanout("id", Effect.succeed(null), cached)
    yield* TestClock.adjust(20)
    yield* here.fanout("id", Effect.succeed(null), cached)
    yield* Effect.forkChild(Effect.exit(there.fanout("id", Deferred.await(outcome))))
    yield* Effect.andThen(runForkedFibers, TestClock.adjust(10))
    yield* untilFollowers(there, "id", 1)
    yield* Deferred.die(outcome, new Error(secret))
    assert.match(yield* log, /The refresh.*in another process/s)
    assert.notInclude(yield* log, secret)
  }))

test("The line of a promise job has its frames", (log) =>
  Effect.gen(function*() {
    const layer = Layer.merge(yield* TestEdition.layerOfFiber, Layer.succeed(Dlock.Dlock, yield* Dlock.Dlock))
    const caller = new AbortController()
    yield* Effect.promise(async () => {
      await using locks = DlockPromise.make(layer)
      const job = async (): Promise<void> => {
        await Promise.resolve().then(() => caller.abort())
        await left
        throw markPaid()
      }
      const left = locks.fanout("id", job, { linger: 5_000, signal: caller.signal }).catch(() => {})
      await left
    })
    assert.match(yield* log, /had left.*no order.*markPaid/s)
    assert.notInclude(yield* log, secret)
  }))
