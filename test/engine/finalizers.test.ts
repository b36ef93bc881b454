import { finalizerOf, hasFinalizers } from "#edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"

const cases: ReadonlyArray<readonly [added: string, removed: string, run: string]> = [
  ["a", "", "a"],
  ["a", "aa", ""],
  ["abc", "", "cba"],
  ["abc", "aa", "cb"],
  ["abc", "b", "ca"],
  ["abc", "abc", ""],
  ["abc", "cba", ""]
]

it.effect("A scope forgets the finalizers that were removed, and runs the others in reverse order", () =>
  Effect.gen(function*() {
    for (const [added, removed, expected] of cases) {
      const scope = yield* Scope.make()
      const removers = new Map<string, () => void>()
      let run = ""
      for (const name of added) {
        const [add, remove] = finalizerOf(scope, () => {
          run += name
          return Effect.void
        })
        yield* add
        removers.set(name, remove)
      }
      for (const name of removed) removers.get(name)?.()
      assert.strictEqual(hasFinalizers(scope), expected !== "")
      yield* Scope.addFinalizer(scope, Effect.sync(() => run += "z"))
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(run, `z${expected}`)
    }
  }))
