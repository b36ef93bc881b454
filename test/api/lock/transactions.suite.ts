/** Calls inside a transaction: their warning, and what is cached. Each edition runs it on its own SQL client. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { until } from "../../support/until.js"

type Call = Effect.Effect<unknown, unknown, Dlock.Dlock>

export interface Sql {
  /** Runs a statement. */
  readonly query: Effect.Effect<unknown, unknown>
  /** Calls back for each statement, with a transformer. */
  readonly transformed: (call: Call, onStatement: () => void) => Call
  readonly withTransaction: (call: Call) => Call
  /** The client's ways to run an effect outside the current transaction. The last one runs it at once. */
  readonly escapes: ReadonlyArray<(call: Call) => Call>
}

const Renamed = Context.Reference<unknown>("test/RenamedTransaction", { defaultValue: () => undefined })

/** What `withTransaction` leaves in the context, under another name. */
const withUnknownTransaction = (call: Call): Call =>
  Effect.withSpan(Effect.provideService(call, Renamed, [{}, 0]), "sql.transaction")

const job = Effect.succeed(1)
const keep = "1 hour"
const readWrite = Dlock.readWriteLock("k")
const semaphore = Dlock.semaphore("k", { permits: 1 })

const upstream = HttpClient.make((request) => Effect.succeed(HttpClientResponse.fromWeb(request, new Response("1"))))

const warned = {
  withLock: (job: Call) => Dlock.withLock(job, "k"),
  withLockIfAvailable: (job: Call) => Dlock.withLockIfAvailable(job, "k"),
  withMulti: (job: Call) => Dlock.withMulti(job, ["k", "l"]),
  withWrite: (job: Call) => Effect.flatMap(readWrite, (lock) => lock.withWrite(job)),
  fanout: (job: Call) => Dlock.fanout("k", Effect.orDie(Effect.as(job, 1)))
}

const silent: ReadonlyArray<Call> = [
  Effect.flatMap(semaphore, (one) => one.withPermits(1)(job)),
  Effect.flatMap(semaphore, (one) => one.withPermitsIfAvailable(1)(job)),
  Effect.flatMap(readWrite, (lock) => lock.withRead(job)),
  Effect.scoped(Effect.flatMap(readWrite, (lock) => lock.write)),
  Effect.scoped(Effect.flatMap(Dlock.lock("k"), (lock) => lock.guard(job))),
  Effect.scoped(Dlock.once("k")),
  Effect.scoped(Dlock.multi("k", "l")),
  Dlock.withMulti(job, []),
  Effect.flatMap(HttpFanout.client({ identity: "test" })(upstream), (client) => client.get("http://127.0.0.1/rates"))
]

/** Runs the calls on a layer of their own. */
const linesOf = (calls: ReadonlyArray<Call>) =>
  Effect.suspend(() => {
    const lines: Array<string> = []
    return Effect.all(calls).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.loggedTo(({ message }) => lines.push(String(message))),
      Effect.as(lines)
    )
  })

export const declined = (call: Call): Call => Effect.andThen(call, Effect.fail("declined"))

/** What happens around a cached call, and whether its result is still cached afterwards. */
type Cases<S> = Readonly<Record<string, readonly [(sql: S, read: (job?: Call) => Call) => Call, boolean]>>

/** The editions differ in when a statement of one client joins the transaction of another, so each has its own cases. */
export const transactions = <S extends Sql>(makeSql: Effect.Effect<S>, ownCases: Cases<S>): void => {
  const test = (title: string, run: (sql: S) => Effect.Effect<void, unknown>) =>
    it.live(title, () => Effect.flatMap(makeSql, run))
  const calls = Object.values(warned).map((around) => around(job))

  test("A call inside a transaction warns once for each layer and operation", ({ withTransaction }) =>
    Effect.gen(function*() {
      for (const _layer of [1, 2]) {
        const lines = yield* linesOf([...calls, ...calls].map(withTransaction))
        const subjects = Object.keys(warned).map((name) => `\`${name}\` was called inside a SQL transaction: "k"`)
        assert.deepStrictEqual(lines.map((line) => /^.*?"k"/.exec(line)?.[0].replace(/ at .+:\d+/, "")), subjects)
        assert.match(lines[0]!, /released before the commit.*Put `withTransaction` inside the lock/)
        assert.match(lines.at(-1)!, /never committed.*Call it outside `withTransaction`/)
      }
    }))

  test("`fanout` warns once for each line that calls it", ({ withTransaction }) =>
    Effect.gen(function*() {
      const read = (id: string) => Dlock.fanout(id, job)
      const cache = (id: string) => Dlock.fanout(id, job, { keep })
      // The lines of a burst of calls are not recorded.
      yield* Effect.sleep(10)
      const lines = yield* linesOf([read("a"), read("b"), cache("c"), cache("d")].map(withTransaction))
      const ids = lines.map((line) => / at .*transactions\.suite\.ts:\d+:\d+: "(.)"/.exec(line)?.[1])
      assert.deepStrictEqual(ids, ["a", "c"])
    }))

  const untraced = Effect.withTracerEnabled(false)
  const cases: Cases<S> = {
    ...ownCases,
    "a commit": [(sql, read) => sql.withTransaction(read()), true],
    "a rollback": [(sql, read) => sql.withTransaction(declined(read())), false],
    "an interruption": [
      (sql, read) => Effect.timeout(sql.withTransaction(Effect.andThen(read(), Effect.never)), 20),
      false
    ],
    "the rollback of a savepoint": [
      (sql, read) => sql.withTransaction(Effect.ignore(sql.withTransaction(declined(read())))),
      false
    ],
    "a rollback around its savepoint": [
      (sql, read) => sql.withTransaction(declined(sql.withTransaction(read()))),
      false
    ],
    "a rollback during the job": [
      (sql, read) => {
        const job = Effect.andThen(sql.query, Effect.sleep(50))
        return Effect.andThen(Effect.ignore(sql.withTransaction(Effect.timeout(read(job), 10))), Effect.sleep(100))
      },
      false
    ],
    "a rollback, if a nested job ran the statement": [
      (sql, read) => sql.withTransaction(declined(read(Dlock.fanout("inner", Effect.asVoid(Effect.orDie(sql.query)))))),
      false
    ],
    "a rollback, if the job ran no statement": [(sql, read) => sql.withTransaction(declined(read(job))), true],
    "a rollback, if the job had left the transaction": [
      (sql, read) => sql.withTransaction(declined(read(sql.escapes.at(-1)!(sql.query)))),
      true
    ],
    "a commit without a span": [(sql, read) => untraced(sql.withTransaction(read())), false],
    "a commit whose span is hidden": [
      (sql, read) => sql.withTransaction(Effect.withSpan(sql.withTransaction(read()), "root", { root: true })),
      false
    ],
    "a commit without a span or a statement": [(sql, read) => untraced(sql.withTransaction(read(job))), true]
  }
  for (const [name, [run, isCached]] of Object.entries(cases)) {
    test(`R87: A result is ${isCached ? "" : "not "}cached after ${name}`, (sql) =>
      Effect.gen(function*() {
        let runs = 0
        const read = (job: Call = sql.query) =>
          Dlock.fanout("price", Effect.map(Effect.orDie(job), () => ++runs), { keep, linger: keep })
        yield* Effect.ignore(run(sql, read))
        assert.deepStrictEqual([runs, yield* read()], [1, isCached ? 1 : 2])
      }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.silent))
  }

  test("R87: If the layer closes before Redis has forgotten a result, a warning names its id", (sql) =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const store = yield* (yield* Memory.makeServer()).connect("a")
      const dlock = Assembly.make({ ...store, flights: { ...store.flights, forget: () => Effect.never } }, {})
      const read = Dlock.fanout("price", Effect.as(Effect.orDie(sql.query), 1), { keep })
      yield* Effect.ignore(sql.withTransaction(declined(read))).pipe(
        Effect.provideServiceEffect(Dlock.Dlock, dlock),
        Effect.scoped,
        TestEdition.loggedTo(({ message }) => lines.push(String(message)))
      )
      yield* until(() => lines.some((line) => line.startsWith(`"price" can be cached although`)))
    }).pipe(Effect.scoped))

  test("R87: The program's transformer still sees the statements of a job", (sql) =>
    Effect.gen(function*() {
      let statements = 0
      const read = Dlock.fanout("price", Effect.as(Effect.orDie(sql.query), 1), { keep })
      yield* sql.transformed(sql.withTransaction(read), () => statements++)
      assert.strictEqual(statements, 1)
    }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.silent))

  test("R87: A transaction that is stored under an unknown name causes one warning", () =>
    Effect.gen(function*() {
      const lines = yield* linesOf(["a", "b"].map((id) => withUnknownTransaction(Dlock.fanout(id, job, { keep }))))
      assert.lengthOf(lines, 1)
      assert.match(lines[0]!, /not fully supported: .* stays cached after a rollback/)
    }))

  test("R87: The span of a transaction alone causes no warning", ({ escapes, withTransaction }) =>
    Effect.gen(function*() {
      const read = (id: unknown) => Dlock.fanout(String(id), job, { keep })
      const escaped = escapes.map((escape, id) => withTransaction(escape(read(id))))
      assert.isEmpty(yield* linesOf([...escaped, Effect.withSpan(read("span"), "sql.transaction")]))
    }))

  test("A call around or after a transaction does not warn", ({ withTransaction }) =>
    Effect.map(
      linesOf([...Object.values(warned).map((around) => around(withTransaction(job))), ...calls]),
      (lines) => assert.isEmpty(lines)
    ))

  test("Permits, read locks, scoped locks and `HttpFanout` do not warn inside a transaction", ({ withTransaction }) =>
    Effect.map(linesOf(silent.map(withTransaction)), (lines) => assert.isEmpty(lines)))

  test("A call that has escaped its transaction does not warn", ({ escapes, withTransaction }) =>
    Effect.gen(function*() {
      let runs = 0
      const counted = Effect.map(Effect.all(calls), () => runs++)
      assert.isEmpty(yield* linesOf(escapes.map((escape) => withTransaction(escape(counted)))))
      assert.strictEqual(runs, escapes.length)
    }))

  test("A logger that throws does not fail a call inside a transaction", ({ withTransaction }) =>
    withTransaction(warned.withLock(job)).pipe(
      Effect.provide(Dlock.layerMemory),
      TestEdition.loggedTo(() => assert.fail("the logger is broken")),
      Effect.map((result) => assert.strictEqual(result, 1))
    ))
}
