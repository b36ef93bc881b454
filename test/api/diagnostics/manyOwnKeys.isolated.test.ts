/** The limit of the warning in ownKey.test.ts. So many singletons would use up the metrics that a process allows them. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import { test } from "../../support/virtualProcesses.js"

test("Only the first 20 jobs that lock their own key get a warning, and other warnings are still logged", (start) =>
  Effect.gen(function*() {
    const { dlock } = yield* start()
    const lines: Array<string> = []
    const lockOwn = (key: string) => dlock.singleton(key, dlock.withLockIfAvailable(Effect.void, key))
    const lockAll = Effect.forEach(Array.from({ length: 50 }, (_, i) => `tenant ${i}`), lockOwn)
    const inClosedScope = Scope.provide(dlock.lock("late"), yield* Effect.scoped(Effect.scope))
    yield* Effect.all([lockAll, Effect.sleep("1 hour"), lockAll, inClosedScope, Effect.sleep("2 seconds")]).pipe(
      TestEdition.loggedTo(({ message }) => void lines.push(String(message)))
    )
    assert.lengthOf(lines, 21)
    assert.notInclude(lines[18], "Further keys")
    assert.match(lines[19]!, /own key "tenant 19".*Further keys are not logged$/)
    assert.include(lines[20], "its scope had already closed")
  }))
