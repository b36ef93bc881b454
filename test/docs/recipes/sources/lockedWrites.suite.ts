/** The migrations and the deposit, on Postgres. */
import { assert } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { SqlClient } from "effect/sql"
import { Database, layerMigrations } from "../../../../examples/migrations.js"
import { balance, deposit } from "../../../../examples/transactions.js"
import { isFree, untilWaiting } from "../../../support/processes.js"
import { failureOf } from "../support.js"
import type { Test } from "./fleet.js"
import { column, makeFleet, makeGate } from "./fleet.js"

const { andThen, gen, map, orDie, provideService, tap } = Effect

/** Each migration creates the table of its name, so it fails if it is repeated. The second one then runs `step`. */
const makeMigrations = (sql: SqlClient.SqlClient) =>
  gen(function*() {
    yield* sql`create table migrations (name text not null)`
    const applied = map(column(sql`select name from migrations order by name`), (names) => names.map(String))
    const migrate = (step: Effect.Effect<unknown, unknown> = Effect.void) =>
      provideService(Layer.build(layerMigrations(["a", "b", "c"])), Database, {
        appliedMigrations: applied,
        migrate: (name) =>
          gen(function*() {
            yield* sql`create table ${sql(name)} (id integer)`
            if (name === "b") yield* step
            yield* sql`insert into migrations values (${name})`
          }).pipe(sql.withTransaction, orDie)
      })
    return { applied, migrate }
  })

const createAccount = (sql: SqlClient.SqlClient) =>
  andThen(
    sql`create table accounts (id text primary key, cents integer not null)`,
    sql`insert into accounts values ('a', 0)`
  )

type Work = Effect.Effect<unknown, unknown>

const transactingBy = (sql: SqlClient.SqlClient, withTransaction: (work: Work) => Work) =>
  provideService(
    SqlClient.SqlClient,
    new Proxy(sql, { get: (_, name) => name === "withTransaction" ? withTransaction : Reflect.get(sql, name) })
  )

const beforeForget = (step: Effect.Effect<unknown>) =>
  Effect.provideServiceEffect(
    Dlock.Dlock,
    map(Dlock.Dlock, (dlock) => ({ ...dlock, forget: (id: string) => andThen(step, dlock.forget(id)) }))
  )

export const lockedWrites = (test: Test) => {
  test("migrations: DDL that fails stops the start of every host, and a corrected deploy continues", function*(sql) {
    const { start } = makeFleet()
    const [a, b, { applied, migrate }] = [yield* start, yield* start, yield* makeMigrations(sql)]
    const deploy = (step: Work) =>
      Effect.forEach([a, b], ({ run }) => failureOf(run(migrate(step))), { concurrency: 2 })
    for (const failure of yield* deploy(sql`alter table b add name txet`)) assert.include(failure, "txet")
    assert.deepStrictEqual(yield* applied, ["a"])
    assert.deepStrictEqual(yield* deploy(sql`alter table b add name text`), ["", ""])
    assert.deepStrictEqual(yield* applied, ["a", "b", "c"])
    assert.isTrue(yield* isFree(a.dlock, "migrations"))
  })

  test(
    "migrations: a lost lock rolls the migration back and stops the start, and a waiting host continues",
    function*(sql) {
      const { start } = makeFleet()
      const [a, b, gate] = [yield* start, yield* start, yield* makeGate]
      const { applied, migrate } = yield* makeMigrations(sql)
      const holder = yield* tap(a.fork(migrate(gate.step)), gate.reached)
      const waiter = yield* b.fork(migrate(gate.step))
      yield* andThen(untilWaiting(b.dlock, "migrations", 1), b.dlock.forceRelease("migrations"))
      assert.include(yield* failureOf(Fiber.join(holder)), "LockLostError")
      yield* Fiber.join(waiter)
      assert.deepStrictEqual(yield* applied, ["a", "b", "c"])
      assert.deepStrictEqual(gate.counts, { runs: 2, interrupted: 1 })
    }
  )

  for (const isCommitted of [false, true]) {
    const outcome = isCommitted
      ? "during the commit fails a deposit that was made"
      : "before the commit undoes the deposit"
    test(`transactions: a lock lost ${outcome}, and the balance shows that`, function*(sql) {
      const [host, gate] = [yield* makeFleet().start, yield* makeGate]
      yield* andThen(createAccount(sql), host.run(balance("a")))
      const pausing = transactingBy(
        sql,
        (work) => isCommitted ? tap(sql.withTransaction(work), gate.step) : sql.withTransaction(tap(work, gate.step))
      )
      const caller = yield* host.fork(pausing(deposit("a", 5)))
      yield* andThen(gate.reached, host.dlock.forceRelease("account:a"))
      assert.include(yield* failureOf(Fiber.join(caller)), "LockLostError")
      assert.strictEqual(yield* host.run(balance("a")), isCommitted ? 5 : 0)
      yield* host.run(deposit("a", 1))
      assert.strictEqual(yield* host.run(balance("a")), isCommitted ? 6 : 1)
    })
  }

  test("transactions: a committed deposit succeeds although Redis loses its locks during forget", function*(sql) {
    const { loseLeases, start } = makeFleet()
    const host = yield* tap(start, createAccount(sql))
    yield* host.run(deposit("a", 5).pipe(beforeForget(loseLeases)))
    assert.deepStrictEqual(yield* column(sql`select cents from accounts`), [5])
  })

  test("transactions: a deposit that cannot get its lock fails without trying to forget", function*() {
    const host = yield* tap(makeFleet().start, ({ close }) => close)
    let forgets = 0
    const call = deposit("a", 5).pipe(beforeForget(Effect.sync(() => forgets++)))
    assert.include(yield* failureOf(host.run(call)), "BackendError")
    assert.strictEqual(forgets, 0)
  })
}
