/** Every call that acquires for a scope stops its work after a loss, and fails that scope. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { newKey } from "../../support/processes.js"

type Take = (dlock: Dlock.Service, key: string) => Effect.Effect<unknown, unknown, Scope.Scope>

const calls: ReadonlyArray<readonly [string, Dlock.Kind, Take]> = [
  ["once", "lock", (dlock, key) => dlock.once(key)],
  ["tryLock", "lock", (dlock, key) => dlock.tryLock(key)],
  ["lock", "lock", (dlock, key) => dlock.lock(key)],
  ["multi", "lock", (dlock, key) => dlock.multi([key, `${key}-2`])],
  ["take", "semaphore", (dlock, key) => Effect.flatMap(dlock.semaphore(key), (one) => one.take(1))],
  ["tryTake", "semaphore", (dlock, key) => Effect.flatMap(dlock.semaphore(key), (one) => one.tryTake(1))],
  ["read", "readWriteLock", (dlock, key) => Effect.flatMap(dlock.readWriteLock(key), (both) => both.read)],
  ["write", "readWriteLock", (dlock, key) => Effect.flatMap(dlock.readWriteLock(key), (both) => both.write)],
  ["adopt", "lock", (dlock, key) =>
    Effect.flatMap(
      Effect.scoped(Effect.flatMap(dlock.once(key), (lock) => lock.handOver)),
      (ticket) => dlock.adopt(ticket)
    )]
]

export const scopedLoss = ({ makeServer, name, test }: World): void => {
  describe(`losing a scoped lock on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      return { key: yield* newKey, a: yield* process, b: yield* process }
    })

    for (const [call, kind, take] of calls) {
      test(`G115, R83: A loss after \`${call}\` stops the holder and its forks, and the fiber can catch it`, () =>
        Effect.gen(function*() {
          const { a, b, key } = yield* setup
          const stopped: Array<string> = []
          const work = (who: string, started: Deferred.Deferred<void>) =>
            Effect.onInterrupt(
              Effect.andThen(Deferred.succeed(started, undefined), Effect.never),
              () => Effect.sync(() => stopped.push(who))
            )
          const [earlier, fork, holder] = yield* Effect.replicateEffect(Deferred.make<void>(), 3)
          const scope = Effect.scoped(
            Effect.all([take(a.dlock, key), Effect.forkChild(work("fork", fork!)), work("holder", holder!)])
          )
          const caller = yield* Effect.forkChild(Effect.gen(function*() {
            yield* Effect.forkChild(work("earlier fork", earlier!))
            const error = yield* Effect.flip(scope)
            yield* Effect.yieldNow
            return { error, stopped: [...stopped] }
          }))
          yield* Effect.forEach([earlier!, fork!, holder!], Deferred.await)
          assert.strictEqual(yield* b.dlock.forceRelease(key, kind), 1)
          const seen = yield* Fiber.join(caller)
          assert.instanceOf(seen.error, Dlock.LockLostError)
          assert.deepInclude(seen.error, { reason: "Revoked" })
          assert.sameMembers(seen.stopped, ["holder", "fork"])
        }))

      test(`G115, R45: A loss after \`${call}\` that only the release finds fails the scope`, () =>
        Effect.gen(function*() {
          const { a, key } = yield* setup
          const error = yield* Effect.flip(Effect.scoped(Effect.andThen(take(a.dlock, key), a.lose(key, kind))))
          assert.deepInclude(error, { _tag: "LockLostError", reason: "Superseded" })
        }))
    }
  })
}
