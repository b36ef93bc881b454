/** Self-deadlock through the options and the layers of a service. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import { randomUUID } from "node:crypto"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { longTtl } from "../../support/longTtl.js"
import { redisUrl, sharedRedis } from "../../support/needs.js"
import { newKey } from "../../support/processes.js"

const overRedis = (options: Dlock.Options) =>
  Effect.map(
    Layer.build(Dlock.layerRedis({ ttl: longTtl, ...options, ...sharedRedis() })),
    Context.get(Dlock.Dlock)
  )

const inMemory = Effect.map(
  Memory.makeServer(),
  (server) => (options: Dlock.Options) =>
    Effect.flatMap(server.connect(randomUUID()), (store) => Assembly.make(store, options, server))
)

for (const [name, makeServer] of [["memory", inMemory], ["Redis", Effect.succeed(overRedis)]] as const) {
  describe(`several services on ${name}`, () => {
    const reasonOf = (error: object): unknown =>
      "failed" in error ? reasonOf((error.failed as [object])[0]) : "reason" in error && error.reason

    it.live("G88: Two services with one prefix on one server detect that they wait for each other, and other services do not", () =>
      Effect.gen(function*() {
        const serve = yield* makeServer
        const [one, two, elsewhere] = yield* Effect.all([serve({}), serve({}), serve({ prefix: "elsewhere" })])
        const key = yield* newKey
        assert.strictEqual(reasonOf(yield* one.withLock(Effect.flip(two.withLock(Effect.void, key)), key)), "Reentrant")
        yield* one.once(key)
        assert.strictEqual(reasonOf(yield* Effect.flip(two.lock(key))), "Reentrant")
        if (name === "Redis") {
          yield* elsewhere.withLock(Effect.void, key)
          const otherDb = yield* Layer.build(Dlock.layerRedis({ url: `${redisUrl()}/1` }))
          yield* Effect.provide(Dlock.withLock(Effect.void, key), otherDb)
        }
      }))

    it.live("A lock that code finds through another service is renewed, handed over and released by its own service", () =>
      Effect.gen(function*() {
        const serve = yield* makeServer
        const [one, other] = yield* Effect.all([serve({ ttl: "1 second" }), serve({ ttl: "1 second" })])
        const closed = yield* Effect.scoped(serve({}))
        const [key, job] = yield* Effect.all([newKey, newKey])
        const found = (dlock: Dlock.Service) => Effect.map(dlock.current(key), Option.getOrThrow)
        const jobLock = yield* other.once(job)

        yield* one.withLock(Effect.flatMap(found(other), (lock) => lock.extend("2 seconds")), key)
        yield* Effect.sleep("1500 millis")
        yield* jobLock.check
        assert.strictEqual(reasonOf(yield* Effect.flip(Effect.scoped(one.once(job)))), "Held")

        const ticket = yield* Effect.scoped(
          Effect.andThen(one.lock(key), Effect.flatMap(found(other), (lock) => lock.handOver))
        )
        yield* Effect.scoped(other.adopt(ticket))
        yield* other.withLock(Effect.void, key)

        yield* Effect.scoped(Effect.gen(function*() {
          yield* one.lock(key)
          yield* (yield* found(closed)).release
          assert.strictEqual((yield* one.inspect(key)).used, 0)
        }))
        yield* jobLock.check
      }))

    it.live("G88: `once` and `withMulti` with a retry count as waiting, and fail at once under their own lock", () =>
      Effect.gen(function*() {
        const serve = yield* makeServer
        const dlock = yield* serve({ retry: Schedule.spaced("1 millis") })
        const [key, other] = yield* Effect.all([newKey, newKey])
        const asks: ReadonlyArray<Effect.Effect<unknown, object>> = [
          Effect.scoped(dlock.once(key)),
          Effect.scoped(dlock.multi([other, key]))
        ]
        for (const ask of asks) {
          assert.strictEqual(reasonOf(yield* dlock.withLock(Effect.flip(ask), key)), "Reentrant")
          yield* ask
        }
        yield* Effect.scoped(Effect.gen(function*() {
          yield* dlock.once(key)
          for (const ask of asks) assert.strictEqual(reasonOf(yield* Effect.flip(ask)), "Reentrant")
          const daemon = Effect.scoped(dlock.once(key, { reentrant: "wait" }))
          assert.isTrue(yield* Effect.isFailure(Effect.timeout(daemon, "20 millis")))
        }))
      }))
  })
}
