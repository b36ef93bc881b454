/** Values that JavaScript, JSON or a database can pass where the types of the operations allow none. */
import { assert, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"

/** SAFETY: these tests pass what the types forbid. */
const wrong = (value: unknown) => value as never

const assertRefused = <A, E, R>(call: Effect.Effect<A, E, R>, words: RegExp) =>
  Effect.map(Effect.exit(call), (exit) => {
    assert(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
    assert.instanceOf(Cause.squash(exit.cause), TypeError)
    assert.match(String(Cause.squash(exit.cause)), words)
  })

it.effect("A release with an invalid fencing token, kind or options stops no holder", () =>
  Effect.gen(function*() {
    const semaphore = yield* Dlock.semaphore("k", { permits: 2, reentrant: "wait" })
    const { fencingToken } = yield* semaphore.take(1)
    yield* semaphore.take(1)
    for (const release of [Dlock.forceRelease, Dlock.askRelease]) {
      for (const token of [null, NaN, Infinity, 1.5, 2 ** 53, "", String(fencingToken), BigInt(1), false, {}]) {
        yield* assertRefused(release("k", "semaphore", { fencingToken: wrong(token) }), /`fencingToken` must be a safe/)
      }
      for (const options of [fencingToken, String(fencingToken), [fencingToken], null]) {
        yield* assertRefused(release("k", "semaphore", wrong(options)), /options must be an object/)
      }
      for (const kind of [null, "flight", "Semaphore", { fencingToken }]) {
        yield* assertRefused(release("k", wrong(kind)), /`kind` must be one of/)
      }
      for (const token of [0, -1, 99]) assert.strictEqual(yield* release("k", "semaphore", { fencingToken: token }), 0)
    }
    assert.strictEqual((yield* Dlock.inspect("k", "semaphore")).used, 2)
    assert.strictEqual(yield* Dlock.forceRelease("k", "semaphore", { fencingToken }), 1)
    assert.strictEqual(yield* Dlock.forceRelease("k", "semaphore", { fencingToken: undefined }), 1)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.effect("`inspect` and `list` refuse an invalid kind or filter, instead of finding nothing", () =>
  Effect.gen(function*() {
    const list = (options: unknown) => Stream.runDrain(Dlock.list(wrong(options)))
    yield* assertRefused(Dlock.inspect("k", wrong("rwlock")), /`kind` must be one of/)
    yield* assertRefused(list({ kinds: ["locks"] }), /`kinds` must be a list/)
    yield* assertRefused(list({ kinds: "lock" }), /`kinds` must be a list/)
    yield* assertRefused(list({ startsWith: null }), /`startsWith` must be a string/)
    yield* assertRefused(list("orders/"), /options must be an object/)
  }).pipe(Effect.provide(Dlock.layerMemory)))
