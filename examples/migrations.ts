import { Context, Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"

export class Database extends Context.Service<Database, {
  readonly appliedMigrations: Effect.Effect<ReadonlyArray<string>>
  /** Runs the migration and records its name, in one transaction. docs/databases.md says what a lost lock needs. */
  readonly migrate: (name: string) => Effect.Effect<void>
}>()("app/Database") {}

/** Provide this layer to your server, cron jobs and leaders, so that they start only after the migrations. */
export const layerMigrations = (names: ReadonlyArray<string>) =>
  Layer.effectDiscard(Effect.gen(function*() {
    const database = yield* Database
    const migrate = Effect.gen(function*() {
      // Read under the lock, so that a process that had to wait finds nothing left to do.
      const applied = yield* database.appliedMigrations
      for (const name of names) if (!applied.includes(name)) yield* database.migrate(name)
    })
    // A migration can take hours. With these options, the library neither ends the wait nor warns of it.
    yield* Effect.log("Waiting for the migrations")
    yield* Dlock.withLock(migrate, "migrations", { wait: Infinity, maxHold: Infinity })
  }))
