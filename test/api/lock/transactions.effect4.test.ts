/** Effect's own SQL client, on a connection that accepts every statement. These fail if Effect renames its private key. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Reactivity from "effect/reactivity/Reactivity"
import * as SqlClient from "effect/sql/SqlClient"
import * as Statement from "effect/sql/Statement"
import * as Stream from "effect/Stream"
import type { Dlock } from "../../../src/index.js"
import type { Sql } from "./transactions.suite.js"
import { transactions } from "./transactions.suite.js"

const noRows = () => Effect.succeed([])

const client = SqlClient.make({
  acquirer: Effect.succeed({
    execute: noRows,
    executeRaw: noRows,
    executeValues: noRows,
    executeUnprepared: noRows,
    executeValuesUnprepared: noRows,
    executeStream: () => Stream.empty
  }),
  compiler: Statement.makeCompilerSqlite(),
  driver: "test",
  spanAttributes: []
})

transactions(Effect.map(Effect.provide(client, Reactivity.layer), (sql): Sql => ({
  withTransaction: sql.withTransaction,
  escapes: [
    (call) => sql.afterCommit(Effect.asVoid(Effect.orDie(call))),
    (call) =>
      Effect.updateContext(
        call,
        (context: Context.Context<Dlock.Dlock>) => Context.omit(sql.transactionService)(context)
      )
  ]
})))
