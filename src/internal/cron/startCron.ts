/** `Singleton.cron`: checks its arguments, and runs an effect as the job. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Service } from "../../Dlock.js"
import type { InvalidKeyError } from "../../DlockError.js"
import type * as Lock from "../../Lock.js"
import type { CronContext, CronOptions } from "../../Singleton.js"
import { effectOf } from "../api/acquire.js"
import * as Key from "../port/key.js"
import { cronsOf } from "./access.js"
import { define } from "./definition.js"

export const startCron = <A, E, R>(
  dlock: Service,
  key: string,
  expression: string,
  job: Lock.Body<CronContext, A, E, R>,
  options: CronOptions
): Effect.Effect<void, InvalidKeyError, R | Scope.Scope> =>
  Effect.gen(function*() {
    const definition = define(yield* Effect.fromResult(Key.validate(key)), expression, options)
    // Otherwise nobody would learn of the mistake before the first tick.
    if (!Effect.isEffect(job) && (typeof job !== "function" || Reflect.get(job, Symbol.toStringTag) !== undefined)) {
      throw new TypeError(
        "effect-dlock: the job of `Singleton.cron` must be an effect, or a function that returns one. For an async " +
          "function, use `locks.cron` of DlockPromise"
      )
    }
    const { start } = yield* cronsOf(dlock)
    yield* start<R>(definition, (context, _, restore) => restore(effectOf(job, () => context)))
  })
