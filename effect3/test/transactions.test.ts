/** The client of `@effect/sql`, on a connection that accepts every statement. These fail if its tag is renamed. */
import * as Reactivity from "@effect/experimental/Reactivity"
import * as SqlClient from "@effect/sql/SqlClient"
import type { Connection } from "@effect/sql/SqlConnection"
import * as Statement from "@effect/sql/Statement"
import { describe } from "@effect/vitest"
import * as Context from "effect3/Context"
import * as Effect from "effect3/Effect"
import * as Option from "effect3/Option"
import * as Stream from "effect3/Stream"
import type { Dlock } from "../../src/index.js"
import type { Sql } from "../../test/api/lock/transactions.suite.js"
import { declined, transactions } from "../../test/api/lock/transactions.suite.js"

const noRows = () => Effect.succeed([])

const connect = Effect.sync((): Connection => ({
  execute: noRows,
  executeRaw: noRows,
  executeValues: noRows,
  executeUnprepared: noRows,
  executeStream: () => Stream.empty
}))

const clientOn = (acquirer: Effect.Effect<Connection>) =>
  SqlClient.make({ acquirer, compiler: Statement.makeCompilerSqlite(), spanAttributes: [] })

const LibsqlTransaction = Context.GenericTag<"libsql", readonly [Connection, number]>(
  "@effect/sql-libsql/LibsqlClient/LibsqlTransaction"
)

/** Built as in `@effect/sql-libsql` 0.42, which would install a native module and a second copy of Node's types. */
const libsql = Effect.map(
  clientOn(Effect.flatMap(
    Effect.serviceOption(LibsqlTransaction),
    Option.match({ onNone: () => connect, onSome: ([connection]) => Effect.succeed(connection) })
  )),
  (sql) =>
    Object.assign(sql, {
      withTransaction: SqlClient.makeWithTransaction({
        transactionTag: LibsqlTransaction,
        spanAttributes: [],
        acquireConnection: Effect.map(connect, (connection) => [undefined, connection] as const),
        begin: noRows,
        savepoint: noRows,
        commit: noRows,
        rollback: noRows,
        rollbackSavepoint: noRows
      })
    })
)

const clients = Effect.provide(Effect.all({ libsql, plain: clientOn(connect) }), Reactivity.layer)

const leavePlain = (context: Context.Context<Dlock.Dlock>) => Context.omit(SqlClient.TransactionConnection)(context)
const leaveLibsql = (context: Context.Context<Dlock.Dlock>) => Context.omit(LibsqlTransaction)(context)

const sqlOf = (sql: SqlClient.SqlClient, leave: typeof leavePlain): Sql => ({
  query: sql`select 1`,
  transformed: (call, onStatement) =>
    Statement.withTransformer(call, (one) => Effect.as(Effect.sync(onStatement), one)),
  withTransaction: sql.withTransaction,
  escapes: [(call) => Effect.mapInputContext(call, leave)]
})

describe("a client of `@effect/sql`", () => {
  transactions(Effect.map(clients, ({ libsql, plain }) => ({ ...sqlOf(plain, leavePlain), other: libsql })), {
    "a rollback, if the job used another client, which joins the transaction": [
      (sql, read) => sql.withTransaction(declined(read(sql.other`select 1`))),
      false
    ]
  })
})

describe("the client of libsql", () => {
  transactions(Effect.map(clients, ({ libsql, plain }) => ({ ...sqlOf(libsql, leaveLibsql), other: plain })), {
    "a rollback, if the job used only another database": [
      (sql, read) => sql.withTransaction(declined(read(sql.other`select 1`))),
      true
    ],
    "a rollback, if the job had its own transaction in another database": [
      (sql, read) => sql.withTransaction(declined(read(sql.other.withTransaction(sql.other`select 1`)))),
      true
    ]
  })
})
