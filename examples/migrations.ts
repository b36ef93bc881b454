import { Context, Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"

export class Database extends Context.Service<Database, {
  readonly appliedMigrations: Effect.Effect<ReadonlyArray<string>>
  /**
   * Records the name and then runs the migration, in one transaction. Make the name unique in its table, so that a
   * migration cannot run twice even if the lock is lost.
   */
  readonly migrate: (name: string) => Effect.Effect<void>
}>()("app/Database") {}

/** Provide this layer to your server, cron jobs and leaders, so that they start only after the migrations. */
export const layerMigrations = (names: ReadonlyArray<string>) =>
  Effect.gen(function*() {
    const database = yield* Database
    // Read under the lock, so that a process that had to wait finds nothing left to do.
    const applied = yield* database.appliedMigrations
    for (const name of names) if (!applied.includes(name)) yield* database.migrate(name)
  }).pipe(Dlock.withLock("migrations"), Layer.effectDiscard)
