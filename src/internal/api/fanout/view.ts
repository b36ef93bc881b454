/** The entry through which the streams of both APIs share their job. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Service } from "../../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../../DlockError.js"
import type * as Fanout from "../../../Fanout.js"
import type { Caller } from "../../flight/caller.js"
import type { Whole } from "../../flight/parts.js"

/**
 * Like `fanout`, for a job that a `Recorder` has encoded. The viewer sees the parts as they come, and the call succeeds
 * with all of them. The options `schema`, `keep` and `accept` concern the list of the parts.
 */
export type View = <A, E, R>(
  id: string,
  job: Effect.Effect<unknown, E, R>,
  options: Fanout.WithKeep<Fanout.AnyOptions, A, E>,
  viewer: NonNullable<Caller["viewer"]>
) => Effect.Effect<Whole, E | BackendError | FanoutError | InvalidKeyError, Exclude<R, Scope.Scope>>

/** Programs implement `Dlock.Service` by hand, so that type has no member for it. A copy of the service has it too. */
export const views = Symbol.for("effect-dlock/views")

export const viewOf = (dlock: Service & { readonly [views]?: { readonly view: View } }): View => {
  const found = dlock[views]
  // A mock can have a function for every name.
  return typeof found === "object" ? found.view : () => Effect.die(new TypeError(handWritten))
}

const handWritten =
  "effect-dlock: this Dlock service was written by hand, and cannot run the streams of DlockPromise. " +
  "In tests, use `Dlock.layerMemory`"
