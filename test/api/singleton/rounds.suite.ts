/** What holds for a leader with `every`. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import type { Lock } from "../../../src/index.js"
import { Dlock, Singleton } from "../../../src/index.js"
import type { Process, World } from "../../support/processes.js"
import { newKey, withShortTtl } from "../../support/processes.js"
import { until } from "../../support/until.js"

/** Builds the layer, and returns the effect that closes it. */
export const startLeader = (
  { dlock }: Pick<Process, "dlock">,
  key: string,
  work: Lock.Body<Lock.Lock, unknown, unknown, Scope.Scope>,
  options?: Singleton.LeaderOptions
) =>
  Effect.gen(function*() {
    const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
    yield* Effect.provideService(Layer.buildWithScope(Singleton.layer(key, work, options), scope), Dlock.Dlock, dlock)
    return Scope.close(scope, Exit.void)
  })

export const rounds = ({ elapse, makeServer, name, test, ttlMillis }: World): void => {
  describe(`rounds on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      const events: Array<string> = []
      const note = (event: string) => Effect.sync(() => void events.push(event))
      return { key: yield* newKey, a: yield* withShortTtl(process), b: yield* process, events, note }
    })

    test("G119: Only the leader runs rounds, and the scope of each closes before the next", () =>
      Effect.gen(function*() {
        const { a, b, events, key, note } = yield* setup
        const pace = { every: ttlMillis / 20, maxRun: Infinity }
        yield* startLeader(b, key, Effect.acquireRelease(note("open"), () => note("close")), pace)
        yield* until(() => events.length > 0)
        yield* startLeader(a, key, note("standby"), pace)
        yield* elapse(0.2)
        yield* until(() => events.length >= 6)
        assert.deepStrictEqual(events.slice(0, 6), ["open", "close", "open", "close", "open", "close"])
        assert.notInclude(events, "standby")
      }))

    test("G119: The key of a round whose clean-up hangs passes on, and a shutdown does not wait for that round", () =>
      Effect.gen(function*() {
        const { a, b, events, key, note } = yield* setup
        const mayEnd = yield* Deferred.make<void>()
        const rollback = Effect.andThen(note("cancelled"), Deferred.await(mayEnd))
        const round = Effect.ensuring(Effect.andThen(note("a"), Effect.never), rollback)
        const close = yield* startLeader(a, key, round, { every: 10, maxRun: ttlMillis / 4 })
        yield* until(() => events.length > 0)
        yield* startLeader(b, key, note("b"))
        yield* elapse(1.3)
        yield* until(() => events.includes("b"))
        yield* close
        assert.deepStrictEqual(events, ["a", "cancelled", "b"])
        yield* Deferred.succeed(mayEnd, undefined)
      }))
  })
}
