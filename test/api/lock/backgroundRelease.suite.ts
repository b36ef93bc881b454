/** The option `awaitRelease: false`. test/system/faults/backgroundRelease.test.ts has it on a slow or broken network. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { World } from "../../support/processes.js"
import { newKey, untilFree } from "../../support/processes.js"
import { until } from "../../support/until.js"

const awaitRelease = false

export const backgroundRelease = ({ makeServer, name, test }: World): void => {
  describe(`a release in the background on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      return { key: yield* newKey, a: yield* process, b: yield* process }
    })

    test("G96: The same process can take the key again at once, and others after the release has arrived", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const semaphore = yield* a.dlock.semaphore(key, { permits: 1, awaitRelease })
        for (let i = 0; i < 10; i++) {
          yield* a.dlock.withLock(Effect.void, key, { awaitRelease })
          yield* Effect.scoped(a.dlock.once(key, { awaitRelease }))
          yield* a.dlock.withMulti(Effect.void, [key, `${key}-2`], { wait: 0, awaitRelease })
          yield* a.dlock.singleton(key, Effect.void, { wait: 0, awaitRelease })
          assert(Option.isSome(yield* a.dlock.withLockIfAvailable(Effect.void, key, { awaitRelease })))
          assert(Option.isSome(yield* semaphore.withPermitsIfAvailable(1)(Effect.void)))
        }
        yield* untilFree(b.dlock, key)
        yield* untilFree(b.dlock, key, "semaphore")
      }))

    test("G96: A loss that only the release reveals is logged for its caller, unless the handle releases", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const options = { awaitRelease }
        const lines: Array<TestEdition.Logged> = []
        const result = yield* a.dlock.withLock(Effect.as(a.lose(key), "done"), key, options).pipe(
          Effect.annotateLogs({ request: 7 }),
          TestEdition.loggedTo((line) => lines.push(line))
        )
        assert.strictEqual(result, "done")
        yield* until(() => lines.length > 0)
        assert.include(String(lines[0]?.message), "A lock was lost")
        assert.strictEqual(lines[0]?.annotations["request"], 7)

        const lock = yield* a.dlock.lock(key, options)
        yield* a.lose(key)
        assert.strictEqual((yield* Effect.flip(lock.release)).reason, "Superseded")
      }))
  })
}
