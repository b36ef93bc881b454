/** Checks what a store says about a grace against what this process knows of the server (R42, restart grace). */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { mayHaveRun } from "../../port/errors.js"
import type { AcquireAnswer, Acquired, Answer, Holder, Target } from "../../port/store.js"
import { isGrace } from "../../port/store.js"
import type { Stores } from "../../port/stores.js"
import { unexpectedGraceMillis } from "../../timing/limits.js"
import type { Identity, Watch } from "./watch.js"

/** What keeps a request from being granted. */
const holderIn = (answer: AcquireAnswer | Answer): Holder | undefined =>
  answer._tag === "Waiting" ? answer.holder : answer._tag === "Refused" ? answer.blockers[0].holder : undefined

export const make = (store: Stores, watch: Watch): Stores => {
  const { grace } = watch

  /** A script that has not recognized its server reports a whole grace, although that may be long over. */
  const isUnexpected = ({ endsMillis }: Holder): boolean =>
    endsMillis >= grace.millis && (!watch.isKnown || watch.graceLeft() <= 0)

  /** A grace that a program has asked for never ends if the server cannot be watched. */
  const refusalOf = (answer: AcquireAnswer | Answer): BackendError | undefined => {
    if (grace.appliesTo === "Replacing" || (answer._tag !== "Waiting" && answer._tag !== "Refused")) return undefined
    return watch.graceLeft() > 0 || isGrace(holderIn(answer)) ? watch.refusal : undefined
  }

  const unlessRefused = (acquired: Acquired): Effect.Effect<Acquired, BackendError> => {
    const error = refusalOf(acquired.answer)
    // A waiter is in the queue by now, and the engine takes it out if the outcome is unknown.
    if (error !== undefined) return Effect.fail(acquired.answer._tag === "Waiting" ? mayHaveRun(error) : error)
    return Effect.succeed(acquired)
  }

  /** Makes the engine ask again if there is no grace after all. */
  const check = (acquired: Acquired, expected: Identity, target: Target): Effect.Effect<Acquired, BackendError> => {
    const holder = holderIn(acquired.answer)
    if (!isGrace(holder)) return unlessRefused(acquired)
    const investigated = isUnexpected(holder) ? watch.investigate(expected, target) : Effect.void
    // A quorum must not wait for one server.
    if (grace.appliesTo === "Emptied") {
      grace.fork(investigated)
      return unlessRefused(acquired)
    }
    const beforeWaiting = Effect.suspend(() =>
      grace.appliesTo === "Replacing" && watch.isKnown && watch.graceLeft() > 0
        ? Effect.andThen(watch.log, grace.skipIfClockStands)
        : Effect.void
    )
    return Effect.flatMap(grace.untilClosed(Effect.andThen(investigated, beforeWaiting)), () => {
      const wasUnfounded = holder.endsMillis >= grace.millis && watch.graceLeft() <= 0 &&
        watch.explains(expected, target)
      return wasUnfounded || grace.isSkipped || !watch.hasServer
        ? Effect.succeed({ ...acquired, answer: { _tag: "Gone" } })
        : unlessRefused(acquired)
    })
  }

  /** Renewals must not wait for a poll, so a waiter asks again soon instead. */
  const checkWaiter = (answer: Answer, expected: Identity, target: Target): Answer => {
    const error = refusalOf(answer)
    if (error !== undefined) return { _tag: "Failed", error }
    if (answer._tag !== "Waiting" || !isGrace(answer.holder) || !isUnexpected(answer.holder)) return answer
    grace.fork(watch.investigate(expected, target))
    return grace.appliesTo === "Replacing"
      ? { ...answer, holder: { ...answer.holder, endsMillis: unexpectedGraceMillis } }
      : answer
  }

  const withGrace = <A, B>(read: Effect.Effect<A, BackendError>, add: (found: A, graceMillis: number) => B) =>
    Effect.flatMap(read, (found) =>
      Effect.map(grace.untilClosed(watch.settled), () => {
        const left = watch.graceLeft()
        return watch.isKnown && watch.concernsAnybody && left > 0 ? add(found, left) : found
      }))

  return {
    ...store,
    acquire: (request) => {
      watch.onUse()
      const { server } = watch
      const target = defined(request.claims[0], "a request has a claim")
      return Effect.flatMap(store.acquire(request), (acquired) => check(acquired, server, target))
    },
    refresh: (request) => {
      watch.onUse()
      const { server } = watch
      const targetAt = (index: number) => defined(request.items[index], "each answer has an item").target
      return Effect.map(
        store.refresh(request),
        (answers) => answers.map((answer, index) => checkWaiter(answer, server, targetAt(index)))
      )
    },
    inspect: (target, extent) =>
      extent === "brief"
        ? store.inspect(target, extent)
        : withGrace(store.inspect(target), (found, graceMillis) => ({ ...found, graceMillis })),
    servers: withGrace(store.servers, (all, graceMillis) => all.map((one) => ({ ...one, graceMillis })))
  }
}
