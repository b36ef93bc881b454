import { Effect, Schema } from "effect"
import { Dlock } from "effect-dlock"
import { SqlClient } from "effect/sql"

export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}

export const findUser = (id: number) =>
  Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    const [user] = yield* sql<{ name: string; joined: Date }>`select name, joined from users where id = ${id}`
    return user ?? (yield* new NotFound())
  }).pipe(Dlock.fanout(`user:${id}`, { localErrors: true, schema: { error: NotFound }, maxRun: "10 seconds" }))
