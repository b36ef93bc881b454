/** The warning about a call inside a transaction. Each edition runs it on its own SQL client. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"

type Call = Effect.Effect<unknown, unknown, Dlock.Dlock>

export interface Sql {
  readonly withTransaction: (call: Call) => Call
  /** The client's ways to run an effect outside the current transaction. */
  readonly escapes: ReadonlyArray<(call: Call) => Call>
}

const job = Effect.succeed(1)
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

export const transactions = (makeSql: Effect.Effect<Sql>): void => {
  const test = (title: string, run: (sql: Sql) => Effect.Effect<void, unknown>) =>
    it.live(title, () => Effect.flatMap(makeSql, run))
  const calls = Object.values(warned).map((around) => around(job))

  test("A call inside a transaction warns once for each layer and operation", ({ withTransaction }) =>
    Effect.gen(function*() {
      for (const _layer of [1, 2]) {
        const lines = yield* linesOf([...calls, ...calls].map(withTransaction))
        const subjects = Object.keys(warned).map((name) => `\`${name}\` was called inside a SQL transaction: "k"`)
        assert.deepStrictEqual(lines.map((line) => /^.*?"k"/.exec(line)?.[0]), subjects)
        assert.match(lines[0]!, /released before the commit.*Put `withTransaction` inside the lock/)
        assert.match(lines.at(-1)!, /never committed.*Call it outside `withTransaction`/)
      }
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
