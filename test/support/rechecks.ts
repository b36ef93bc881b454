/** Tells rechecks (R89) from full reads of the cache, on a server that nothing else uses. */
import * as Effect from "effect/Effect"
import { commandCounts } from "./redisSpy.js"

/** Of the scripts of a hit, only the full read calls `HMGET`. */
export const fullReadsOf = (url: string): Effect.Effect<number> =>
  Effect.map(Effect.promise(() => commandCounts(url)), (counts) => counts["hmget"] ?? 0)

/** The number of full reads during the effect. */
export const fullReadsDuring = <E>(url: string, effect: Effect.Effect<unknown, E>): Effect.Effect<number, E> =>
  Effect.gen(function*() {
    const before = yield* fullReadsOf(url)
    yield* effect
    return (yield* fullReadsOf(url)) - before
  })

/** Repeats the call until three in a row were rechecks. */
export const untilRechecked = <E>(url: string, call: Effect.Effect<unknown, E>): Effect.Effect<void> =>
  fullReadsDuring(url, Effect.replicateEffect(call, 3)).pipe(
    Effect.repeat({ until: (reads) => reads === 0 }),
    Effect.timeout("20 seconds"),
    Effect.asVoid,
    Effect.orDie
  )
