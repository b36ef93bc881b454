/** The recipes run on their real sources of data. The suites share one Postgres, because it is slow to start. */
import { PgliteClient } from "@effect/sql-pglite"
import { layer } from "@effect/vitest"
import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import type { Test } from "./fleet.js"
import { lockedWrites } from "./lockedWrites.suite.js"
import { sharedJobs } from "./sharedJobs.suite.js"
import { tokens } from "./tokens.suite.js"

layer(PgliteClient.layer(), { excludeTestServices: true, timeout: "2 minutes" })("recipes on real sources", (it) => {
  const test: Test = (name, body) =>
    it.effect(name, () =>
      Effect.gen(function*() {
        const sql = yield* SqlClient.SqlClient
        yield* sql`drop schema public cascade`
        yield* sql`create schema public`
        yield* Effect.gen(() => body(sql))
      }))

  for (const suite of [sharedJobs, lockedWrites, tokens]) suite(test)
})
