/** Finds the prefixes with locks in a database, for users who typed a wrong one. */
import * as Effect from "effect/Effect"
import * as RedisLayer from "../../src/RedisLayer.js"

/** Enough for most databases, and fast. Each step is as small as those of `Dlock.list`. */
const maxSteps = 8
const keysInStep = 2_500

/** A key with a hash tag of its own begins with `=`, and any other with a brace. */
const lockKey = /^(.*?):(?:lock|semaphore|readWriteLock|flight):[{=]/s

/** The settings that lead to some locks. */
export interface Place {
  readonly prefix: string
  /** Only if the URL needs another one than it has. */
  readonly keyPrefix?: string
}

/** The library percent-encodes these characters in a prefix, so only the `keyPrefix` of a client can contain them. */
const untilUnencoded = /^.*[:{}\s]/s

/** `head` is what a Redis key has before its kind. Returns nothing if the library cannot have written it. */
const placesOf = (head: string, ownKeyPrefix: string): ReadonlyArray<Place> => {
  const isReachable = head.startsWith(ownKeyPrefix) && !untilUnencoded.test(head.slice(ownKeyPrefix.length))
  const keyPrefix = isReachable ? ownKeyPrefix : untilUnencoded.exec(head)?.[0] ?? ""
  try {
    return [{ prefix: decodeURIComponent(head.slice(keyPrefix.length)), ...!isReachable && { keyPrefix } }]
  } catch {
    return []
  }
}

/** Reads the names of at most 20,000 keys. Finds nothing on a cluster or without the permission. */
export const findPrefixes: Effect.Effect<ReadonlyArray<Place>, never, RedisLayer.Redis> = Effect.gen(function*() {
  const { client } = yield* RedisLayer.Redis
  const found = new Set<string>()
  let cursor = "0"
  for (let step = 0; step < maxSteps; step++) {
    const [next, keys] = yield* Effect.tryPromise(() => client.scan(cursor, "MATCH", "*:[{=]*", "COUNT", keysInStep))
    for (const key of keys) {
      const head = lockKey.exec(key)?.[1]
      if (head !== undefined) found.add(head)
    }
    if (next === "0") break
    cursor = next
  }
  return [...found].sort().flatMap((head) => placesOf(head, client.options.keyPrefix ?? ""))
}).pipe(Effect.timeout("3 seconds"), Effect.orElseSucceed(() => []))
