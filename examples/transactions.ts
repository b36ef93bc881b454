import { Effect, Schedule, Schema } from "effect"
import { Dlock } from "effect-dlock"
import { SqlClient } from "effect/sql"

export class NoAccount extends Schema.TaggedError<NoAccount>()("NoAccount", { id: Schema.String }) {}

/** Needs a table `accounts (id text primary key, cents integer not null)`. */
const read = (id: string) =>
  Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    const [account] = yield* sql<{ cents: number }>`select cents from accounts where id = ${id}`
    return account?.cents ?? 0
  })

const add = (id: string, amount: number) =>
  Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    // If this process freezes, its row lock must not block the account forever.
    yield* sql`set local idle_in_transaction_session_timeout = '10s'`
    // A former holder that was paused can still commit, so lock the row too.
    const [account] = yield* sql<{ cents: number }>`select cents from accounts where id = ${id} for update`
    if (account === undefined) return yield* new NoAccount({ id })
    yield* sql`update accounts set cents = ${account.cents + amount} where id = ${id}`
  })

export const balance = (id: string) => Dlock.fanout(`balance:${id}`, Effect.orDie(read(id)), { keep: "1 minute" })

const forgetBalance = (id: string) =>
  Dlock.forget(`balance:${id}`).pipe(
    Effect.retry({ times: 3, schedule: Schedule.exponential("200 millis") }),
    // Failing here would make the client retry a deposit that is already committed.
    Effect.catch((error) => Effect.logError("the cached balance may be outdated", error))
  )

/** Call this outside of any transaction. Do not retry it after `LockLostError`, because it may have committed. */
export const deposit = (id: string, amount: number) =>
  Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    // A finalizer calls `forget`, because a transaction that is interrupted may still have committed.
    yield* Effect.addFinalizer(() => forgetBalance(id)).pipe(
      Effect.andThen(add(id, amount)),
      sql.withTransaction,
      Dlock.withLock(`account:${id}`),
      Effect.scoped // runs that finalizer, after the lock is released
    )
  })
