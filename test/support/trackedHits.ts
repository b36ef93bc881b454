/** Tells tracked hits (R89) from those that a script serves, on a server that nothing else uses. */
import * as Effect from "effect/Effect"
import { commandCounts } from "./redisSpy.js"

const scriptsOf = (url: string) =>
  Effect.map(Effect.promise(() => commandCounts(url)), (counts) => (counts["evalsha"] ?? 0) + (counts["eval"] ?? 0))

/** The number of scripts that the server runs during the effect. */
export const scriptsDuring = <E>(url: string, effect: Effect.Effect<unknown, E>): Effect.Effect<number, E> =>
  Effect.gen(function*() {
    const before = yield* scriptsOf(url)
    yield* effect
    return (yield* scriptsOf(url)) - before
  })

/** Repeats the call until three in a row have run no script. */
export const untilTracked = <E>(url: string, call: Effect.Effect<unknown, E>): Effect.Effect<void> =>
  scriptsDuring(url, Effect.replicateEffect(call, 3)).pipe(
    Effect.repeat({ until: (scripts) => scripts === 0 }),
    Effect.timeout("20 seconds"),
    Effect.asVoid,
    Effect.orDie
  )
