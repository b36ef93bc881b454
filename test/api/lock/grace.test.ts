/** R42 (restart grace): a call that would skip its work for a held key must not skip it for a grace. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type { Acquired, Store } from "../../../src/internal/port/store.js"
import * as Assembly from "../../../src/internal/service.js"
import { now, test } from "../../support/virtualProcesses.js"
import { wrapStore } from "../../support/wrapStore.js"

const [graceMillis, commandTimeout] = [3_000, 1_000]

/** Until then the store refuses every request, as a server does that restarts again and again. */
const serveAfter = (endsAt: number) =>
  Effect.gen(function*() {
    const store = wrapStore(yield* (yield* Memory.makeServer()).connect("a"), (command) => command)
    const acquire: Store["acquire"] = (request) =>
      Effect.flatMap(now, (at) => {
        if (at >= endsAt) return store.acquire(request)
        const answer = { _tag: "InGrace", graceMillis: Math.min(endsAt - at, graceMillis) } as const
        return Effect.succeed<Acquired>({ answer, formerLimits: [] })
      })
    return yield* Assembly.make({ ...store, acquire }, { commandTimeout })
  })

const calls: Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock | Scope.Scope>> = {
  once: Dlock.once("k"),
  withLockIfAvailable: Dlock.withLockIfAvailable(Effect.void, "k"),
  tryTake: Effect.flatMap(Dlock.semaphore("k", { permits: 2 }), ({ tryTake }) => tryTake()),
  "withMulti with `wait: 0`": Dlock.withMulti(Effect.void, ["k", "l"], { wait: 0 })
}

describe.each(Object.entries(calls))("%s during a grace", (_, call) => {
  test("G117, R42: It waits for the end", () =>
    Effect.gen(function*() {
      yield* Effect.provideService(Effect.scoped(call), Dlock.Dlock, yield* serveAfter(graceMillis))
      assert.strictEqual(yield* now, graceMillis)
    }))

  test("G117, R42: It fails as in an outage if the grace keeps beginning again", () =>
    Effect.gen(function*() {
      const error = yield* Effect.provideService(Effect.flip(Effect.scoped(call)), Dlock.Dlock, yield* serveAfter(1e9))
      assert.deepInclude(error, { _tag: "BackendError", reason: "RefusedForNow", outcome: "NotApplied" })
      assert.strictEqual(yield* now, graceMillis + commandTimeout)
    }))
})
