import { Effect, Schedule } from "effect"
import { Dlock } from "effect-dlock"
import { SqlClient } from "effect/sql"

/** Needs a table `accounts (id text primary key, cents integer not null)`. */
const read = (id: string) =>
  Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    const [account] = yield* sql<{ cents: number }>`select cents from accounts where id = ${id}`
    return account?.cents ?? 0
  })

export const balance = (id: string) => Dlock.fanout(`balance:${id}`, Effect.orDie(read(id)), { keep: "1 minute" })

const forgetBalance = (id: string) =>
  Dlock.forget(`balance:${id}`).pipe(
    Effect.retry({ times: 3, schedule: Schedule.exponential("200 millis") }),
    // Failing here would make the client retry a deposit that is already committed.
    Effect.catch((error) => Effect.logError("the cached balance may be outdated", error))
  )

export const deposit = (id: string, amount: number) =>
  Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    // A finalizer calls `forget`, because a transaction that is interrupted may still have committed.
    yield* Effect.addFinalizer(() => forgetBalance(id)).pipe(
      Effect.andThen(read(id)),
      Effect.flatMap((cents) => sql`update accounts set cents = ${cents + amount} where id = ${id}`),
      sql.withTransaction,
      Dlock.withLock(`account:${id}`),
      Effect.scoped // runs that finalizer, after the lock is released
    )
  })
