/** Finds the prefixes with locks in a database, for users who typed a wrong one. */
import * as Effect from "effect/Effect"
import * as RedisLayer from "../../src/RedisLayer.js"

/** Enough for most databases, and fast. Each step is as small as those of `Dlock.list`. */
const maxSteps = 100
const keysInStep = 200

const lockKey = /^(.+?):(?:lock|semaphore|readWriteLock|flight):\{/

/** Reads the names of at most 20,000 keys. Finds nothing on a cluster or without the permission. */
export const findPrefixes: Effect.Effect<ReadonlyArray<string>, never, RedisLayer.Redis> = Effect.gen(function*() {
  const { client } = yield* RedisLayer.Redis
  const found = new Set<string>()
  let cursor = "0"
  for (let step = 0; step < maxSteps; step++) {
    const [next, keys] = yield* Effect.tryPromise(() => client.scan(cursor, "MATCH", "*:{*", "COUNT", keysInStep))
    for (const key of keys) {
      const prefix = lockKey.exec(key)?.[1]
      if (prefix !== undefined) found.add(prefix)
    }
    if (next === "0") break
    cursor = next
  }
  return [...found].sort()
}).pipe(Effect.timeout("3 seconds"), Effect.orElseSucceed(() => []))
