/** A process of test/system/databases. It is in this folder because it needs Effect 4 and its client of PostgreSQL. */
import { PgClient } from "@effect/sql-pg"
import { Cause, Effect, Exit, Layer, ManagedRuntime, Option, Redacted } from "effect"
import { Dlock } from "effect-dlock"
import { SqlClient } from "effect/sql"
import { balance, deposit } from "../../../../examples/transactions.js"
import { longLimit } from "../../../support/longLimit.js"
import type { Program, Reply, Request } from "../../databases/protocol.js"
import { idleTimeoutMillis, invoiceEveryone } from "../../databases/protocol.js"

const [redisUrl = "", databaseUrl = "", ttl] = process.argv.slice(2)

const runtime = ManagedRuntime.make(Layer.merge(
  Dlock.layerRedis({
    url: redisUrl,
    ttl: Number(ttl),
    // The tests restart Redis to get two holders.
    graceAfterRestart: 0,
    commandTimeout: longLimit,
    redis: { connectTimeout: longLimit }
  }),
  PgClient.layer({ url: Redacted.make(databaseUrl), connectTimeout: longLimit })
))
const sql = await runtime.runPromise(SqlClient.SqlClient)

const readAndWrite = (id: string) =>
  Effect.gen(function*() {
    const [account] = yield* sql<{ cents: number }>`select cents from accounts where id = ${id}`
    yield* sql`update accounts set cents = ${account!.cents + 1} where id = ${id}`
  })

const fenced = (id: string, idleTimeout: number) =>
  Effect.gen(function*() {
    const { fencingToken } = Option.getOrThrow(yield* Dlock.current(`account:${id}`))
    yield* sql.unsafe(`set local idle_in_transaction_session_timeout = ${idleTimeout}`)
    const fence = BigInt(fencingToken)
    yield* sql`update accounts set cents = cents + 1, fence = ${fence} where id = ${id} and fence <= ${fence}`
  }).pipe(sql.withTransaction, Dlock.withLock(`account:${id}`))

const programs: Record<Program, (id: string) => Effect.Effect<unknown, unknown, Dlock.Dlock | SqlClient.SqlClient>> = {
  example: (id) => deposit(id, 1),
  balance,
  // When a frozen holder wakes, its commit races with the news that the lock is lost. Here the commit always wins.
  withoutRowLock: (id) =>
    readAndWrite(id).pipe(sql.withTransaction, Effect.uninterruptible, Dlock.withLock(`account:${id}`)),
  lockInsideTransaction: (id) => readAndWrite(id).pipe(Dlock.withLock(`account:${id}`), sql.withTransaction),
  // Zero is PostgreSQL's default, and means no limit.
  fenced: (id) => fenced(id, 0),
  fencedWithIdleTimeout: (id) => fenced(id, idleTimeoutMillis),
  invoice: (key) => sql.unsafe(invoiceEveryone).pipe(Dlock.withLock(key)),
  invoiceInTransaction: (key) => sql.unsafe(invoiceEveryone).pipe(sql.withTransaction, Dlock.withLock(key))
}

process.on("message", async ({ call, id, program }: Request) => {
  const exit = await runtime.runPromiseExit(programs[program](id))
  const outcome = Exit.isFailure(exit) ? Cause.pretty(exit.cause) : typeof exit.value === "number" ? exit.value : "done"
  process.send?.({ call, outcome } satisfies Reply)
})

// With both connections open, a short lease is not spent on connecting.
await runtime.runPromise(Effect.andThen(Dlock.health, sql`select 1`))
process.send?.("ready")
