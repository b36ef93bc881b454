/** Effect's own SQL client, on a connection that accepts every statement. These fail if Effect renames its private key. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Reactivity from "effect/reactivity/Reactivity"
import * as SqlClient from "effect/sql/SqlClient"
import * as Statement from "effect/sql/Statement"
import * as Stream from "effect/Stream"
import { Dlock } from "../../../src/index.js"
import type { Sql } from "./transactions.suite.js"
import { declined, transactions } from "./transactions.suite.js"

const noRows = () => Effect.succeed([])

const client = SqlClient.make({
  acquirer: Effect.sync(() => ({
    execute: noRows,
    executeRaw: noRows,
    executeValues: noRows,
    executeUnprepared: noRows,
    executeValuesUnprepared: noRows,
    executeStream: () => Stream.empty
  })),
  compiler: Statement.makeCompilerSqlite(),
  driver: "test",
  spanAttributes: []
})

const clients = Effect.provide(Effect.all([client, client]), Reactivity.layer)

const makeSql = Effect.map(clients, ([sql, other]): Sql & { readonly other: SqlClient.SqlClient } => ({
  query: sql`select 1`,
  transformed: (call, onStatement) =>
    Effect.provideService(call, Statement.CurrentTransformer, (one) => Effect.as(Effect.sync(onStatement), one)),
  withTransaction: sql.withTransaction,
  other,
  escapes: [
    (call) => sql.afterCommit(Effect.asVoid(Effect.orDie(call))),
    (call) =>
      Effect.updateContext(
        call,
        (context: Context.Context<Dlock.Dlock>) => Context.omit(sql.transactionService)(context)
      )
  ]
}))

transactions(makeSql, {
  "a rollback, if the job used only another database": [
    (sql, read) => sql.withTransaction(declined(read(sql.other`select 1`))),
    true
  ],
  "a rollback, if the job had its own transaction in another database": [
    (sql, read) => sql.withTransaction(declined(read(sql.other.withTransaction(sql.other`select 1`)))),
    true
  ],
  "a rollback, if the job ran the statement inside a transaction of another database": [
    (sql, read) => sql.withTransaction(declined(read(sql.other.withTransaction(sql.query)))),
    false
  ]
})

it.live("A lost lock does not stop a job in `afterCommit`, unless the job is interruptible or runs afterwards", () =>
  Effect.gen(function*() {
    const sql = yield* Effect.provide(client, Reactivity.layer)
    type Call = Effect.Effect<void, never, Dlock.Dlock>
    const inHook = (call: Call) => sql.withTransaction(sql.afterCommit(call))
    const afterwards = (call: Call) => Effect.andThen(sql.withTransaction(Effect.void), call)
    const survives = (place: typeof inHook, around = (job: Call) => job) =>
      Effect.gen(function*() {
        let hasSurvived = false
        const lose = Effect.andThen(Effect.orDie(Dlock.forceRelease("k")), Effect.sleep(50))
        yield* place(Effect.ignore(Dlock.withLock(around(Effect.map(lose, () => void (hasSurvived = true))), "k")))
        return hasSurvived
      })
    const results = yield* Effect.all([survives(inHook), survives(inHook, Effect.interruptible), survives(afterwards)])
    assert.deepStrictEqual(results, [true, false, false])
  }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.silent))
