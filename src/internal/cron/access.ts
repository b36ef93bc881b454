/**
 * How `cron` and the command line reach the engine behind a service. Programs implement `Dlock.Service` by hand, so that
 * type has no member for it.
 */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Service } from "../../Dlock.js"
import type { BackendError, InvalidKeyError } from "../../DlockError.js"
import type { CronStatus } from "../../Singleton.js"
import type { CronAnswer } from "../port/cronRecord.js"
import type { Job } from "./attempt.js"
import type { Definition } from "./definition.js"

export { type CronAnswer, type CronRecord, isUncalled } from "../port/cronRecord.js"

export interface Crons {
  readonly start: <R>(definition: Definition, job: Job<R>) => Effect.Effect<void, never, R | Scope.Scope>
  readonly rerun: (key: string) => Effect.Effect<boolean, BackendError | InvalidKeyError>
  readonly pause: (
    key: string,
    duration: Edition.DurationInput
  ) => Effect.Effect<CronStatus, BackendError | InvalidKeyError>
  readonly resume: (key: string) => Effect.Effect<boolean, BackendError | InvalidKeyError>
  readonly inspect: (key: string) => Effect.Effect<CronAnswer, BackendError>
  /** The keys that have a record, sorted. */
  readonly keys: Effect.Effect<ReadonlyArray<string>, BackendError>
}

/** A property, so that a copy of the service has it too. */
export const crons = Symbol.for("effect-dlock/crons")

export const cronsOf = (dlock: Service & { readonly [crons]?: Crons }): Effect.Effect<Crons> => {
  const found = dlock[crons]
  // A mock can have a function for every name.
  return typeof found === "object" ? Effect.succeed(found) : Effect.die(
    new TypeError(
      "effect-dlock: this Dlock service was written by hand, and cannot run `cron`. In tests, use `Dlock.layerMemory`"
    )
  )
}

export const rerunIn = (dlock: Service, key: string): ReturnType<Crons["rerun"]> =>
  Effect.flatMap(cronsOf(dlock), ({ rerun }) => rerun(key))

export const pauseIn = (dlock: Service, key: string, duration: Edition.DurationInput): ReturnType<Crons["pause"]> =>
  Effect.flatMap(cronsOf(dlock), ({ pause }) => pause(key, duration))

export const resumeIn = (dlock: Service, key: string): ReturnType<Crons["resume"]> =>
  Effect.flatMap(cronsOf(dlock), ({ resume }) => resume(key))
