import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

/**
 * Wraps an effect in something that provides a service, such as a span. The end of a `provide` restores the whole
 * earlier context, and so would undo what the effect has set for its scope, such as `Effect.annotateLogsScoped`. This
 * keeps those changes, so that a lock behaves the same with and without a tracer.
 */
export const keepingContext = <A, E, R, R2>(
  effect: Effect.Effect<A, E, R>,
  wrap: (effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R2>
): Effect.Effect<A, E, R2> =>
  Effect.withFiber((fiber) => {
    const services = () => Edition.servicesOf(Edition.contextOf(fiber))
    let repeatChanges = Effect.void
    const watched = Effect.suspend(() => {
      const initial = Edition.contextOf(fiber)
      const noteChanges = Effect.sync(() => {
        if (Edition.contextOf(fiber) === initial) return
        const [before, after] = [Edition.servicesOf(initial), services()]
        repeatChanges = Effect.suspend(() => {
          const outer = new Map(services())
          for (const key of before.keys()) if (!after.has(key)) outer.delete(key)
          for (const [key, value] of after) if (before.get(key) !== value) outer.set(key, value)
          return Edition.setContext(fiber, Context.makeUnsafe(outer))
        })
      })
      return Effect.ensuring(effect, noteChanges)
    })
    return Effect.ensuring(wrap(watched), Effect.suspend(() => repeatChanges))
  })
