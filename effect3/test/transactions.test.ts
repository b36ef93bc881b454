/** The client of `@effect/sql`, on a connection that accepts every statement. These fail if its tag is renamed. */
import * as Reactivity from "@effect/experimental/Reactivity"
import * as SqlClient from "@effect/sql/SqlClient"
import * as Statement from "@effect/sql/Statement"
import * as Context from "effect3/Context"
import * as Effect from "effect3/Effect"
import * as Stream from "effect3/Stream"
import type { Dlock } from "../../src/index.js"
import type { Sql } from "../../test/api/lock/transactions.suite.js"
import { transactions } from "../../test/api/lock/transactions.suite.js"

const noRows = () => Effect.succeed([])

const client = SqlClient.make({
  acquirer: Effect.succeed({
    execute: noRows,
    executeRaw: noRows,
    executeValues: noRows,
    executeUnprepared: noRows,
    executeStream: () => Stream.empty
  }),
  compiler: Statement.makeCompilerSqlite(),
  spanAttributes: []
})

const omit = (context: Context.Context<Dlock.Dlock>) => Context.omit(SqlClient.TransactionConnection)(context)

transactions(Effect.map(Effect.provide(client, Reactivity.layer), (sql): Sql => ({
  query: sql`select 1`,
  transformed: (call, onStatement) =>
    Statement.withTransformer(call, (one) => Effect.as(Effect.sync(onStatement), one)),
  withTransaction: sql.withTransaction,
  escapes: [(call) => Effect.mapInputContext(call, omit)]
})))
