/** The advice of docs/semaphores.md for a rate limit per user. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as EffectRedis from "effect/persistence/Redis"
import { Redis } from "ioredis"
import { redis } from "../../support/redisServer.js"

/** Counts one request, with a limiter and a connection of its own, as another process would. */
const request = (url: string, key: string) =>
  Effect.gen(function*() {
    const client = yield* Effect.acquireRelease(
      Effect.sync(() => new Redis(url)),
      (client) => Effect.sync(() => client.disconnect())
    )
    const service = yield* EffectRedis.make({
      send: <A>(command: string, ...args: ReadonlyArray<string>) =>
        // SAFETY: the caller of `send` names the type of the reply.
        Effect.promise(() => client.call(command, ...args) as Promise<A>),
      subscribe: () => Effect.die("A rate limiter does not subscribe"),
      connect: Effect.die("A rate limiter needs no further connection")
    })
    return yield* RateLimiter.make.pipe(
      Effect.flatMap((limiter) => limiter.consume({ key, limit: 1, window: "1 hour" })),
      Effect.provide(RateLimiter.layerStoreRedis()),
      Effect.provideService(EffectRedis.Redis, service)
    )
  })

it.live("Effect's RateLimiter limits each user separately, across connections", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    yield* request(url, "ann")
    yield* request(url, "bob")
    const { reason } = yield* Effect.flip(request(url, "ann"))
    assert.strictEqual(reason._tag, "RateLimitExceeded")
  }))
