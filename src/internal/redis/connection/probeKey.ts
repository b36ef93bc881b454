/** The key of scripts that touch no data. Some services refuse a script without keys, because they cannot route it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { isForbidden, isRefusal, isSlotNotServed } from "./classify.js"

/** The key never outlasts a script. On a cluster, `hashTag` selects the server. */
export const probeKeyOf = (prefix: string, hashTag = "0"): string => `${prefix}:probe:{${hashTag}}`

/**
 * Sends a script with the key, and again without it if the server refuses that key. An ACL may allow only some keys
 * under the prefix, and a server of a cluster may not serve the slot.
 */
export const sendWithKey = <A>(
  key: string | undefined,
  send: (keys: ReadonlyArray<string>) => Promise<A>
): Promise<A> => {
  if (key === undefined) return send([])
  const keyed = send([key])
  return keyed.catch((error: unknown) => {
    if (isForbidden(error)) return send([])
    if (!isSlotNotServed(error)) return keyed
    const keyless = send([])
    // If the server insists on a key, the caller needs to know that this one belongs elsewhere.
    return keyless.catch((second: unknown) => isRefusal(second) ? keyed : keyless)
  })
}

/** `Connection.reach` gets its key from the context, because its public type has no parameter. */
class ReachKey extends Context.Service<ReachKey, () => string | undefined>()("effect-dlock/ReachKey") {}

export const withReachKey = (
  reach: Effect.Effect<void, unknown>,
  key: () => string | undefined
): Effect.Effect<void, unknown> => Effect.provideService(reach, ReachKey, key)

export const makeReach = (
  probe: (key: string | undefined, signal: AbortSignal) => Promise<void>
): Effect.Effect<void, unknown> =>
  Effect.flatMap(
    Effect.serviceOption(ReachKey),
    (key) => Effect.tryPromise((signal) => probe(Option.getOrUndefined(key)?.(), signal))
  )
