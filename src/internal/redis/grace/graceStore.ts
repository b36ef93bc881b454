/** Checks what a store says about a grace against what this process knows of the server (R42, restart grace). */
import * as Effect from "effect/Effect"
import { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { stacklessError } from "../../port/errors.js"
import type { AcquireAnswer, Acquired, Answer, Target } from "../../port/store.js"
import { graceMillisIn } from "../../port/store.js"
import type { Stores } from "../../port/stores.js"
import { unexpectedGraceMillis } from "../../timing/limits.js"
import * as Machine from "./graceMachine.js"
import type { Grace } from "./graces.js"

/** When a request was made, and what the process knew then. */
interface Sent {
  readonly sentAt: number
  readonly sentIn: Machine.State
}

export const make = (store: Stores, grace: Grace): Stores => {
  const { now, policy, skipIfClockStands } = grace.all
  const millisLeft = () => Machine.millisLeft(policy, grace.state, now())
  const isHere = (target: Target) => grace.place.noteKey(0) !== undefined && grace.place.hasSlotOf(target)

  /** The first request waits for `TIME`, and the poll that this starts is answered before that. */
  const use = (): Sent => {
    const sentAt = now()
    grace.apply({ _tag: "Use" }, sentAt)
    return { sentAt, sentIn: grace.state }
  }

  /** A script that has not recognized its server reports a whole grace, although that may be long over. */
  const investigate = (reportedMillis: number, { sentAt, sentIn }: Sent, target: Target): boolean => {
    const isUnexpected = reportedMillis >= policy.millis && !Machine.expectsGrace(policy, sentIn, sentAt)
    if (isUnexpected && isHere(target)) grace.apply({ _tag: "Unrecognized", sentIn })
    return isUnexpected
  }

  /** A grace that a program has asked for never ends if the server cannot be watched. */
  const errorFor = (answer: AcquireAnswer | Answer): BackendError | undefined => {
    const { refusal } = grace.state
    if (refusal === undefined || policy.trusts) return undefined
    const isWithheld = answer._tag === "Waiting" || answer._tag === "Refused"
    if (graceMillisIn(answer) === undefined && !(isWithheld && millisLeft() > 0)) return undefined
    const message = `\`graceAfterRestart\`, which a quorum always has, cannot watch this server, because ${refusal}`
    // A waiter is in the queue by now, and the engine takes it out if the outcome is unknown.
    const outcome = answer._tag === "Waiting" ? "Unknown" : "NotApplied"
    return new BackendError({ operation: "acquire", reason: "Refused", outcome, cause: stacklessError(message) })
  }

  const unlessRefused = (acquired: Acquired): Effect.Effect<Acquired, BackendError> => {
    const error = errorFor(acquired.answer)
    return error === undefined ? Effect.succeed(acquired) : Effect.fail(error)
  }

  const check = (acquired: Acquired, sent: Sent, target: Target): Effect.Effect<Acquired, BackendError> => {
    const { answer } = acquired
    if (answer._tag === "Granted") grace.apply({ _tag: "Served", sentAt: sent.sentAt }, sent.sentAt)
    const reportedMillis = graceMillisIn(answer)
    if (reportedMillis === undefined) return unlessRefused(acquired)
    const isUnexpected = investigate(reportedMillis, sent, target)
    // A quorum must not wait for one server.
    if (policy.losesWithData) return unlessRefused(acquired)
    const beforeWaiting = Effect.suspend(() =>
      policy.trusts && Machine.expectsGrace(policy, grace.state, now()) ? skipIfClockStands : Effect.void
    )
    return Effect.flatMap(Effect.andThen(isUnexpected ? grace.settled : Effect.void, beforeWaiting), () => {
      const left = millisLeft()
      if (!isHere(target) || left <= 0 && Machine.hasLearned(grace.state, sent.sentIn)) {
        return Effect.succeed({ ...acquired, answer: { _tag: "InGrace", graceMillis: 0 } })
      }
      return unlessRefused(left > 0 ? { ...acquired, answer: withGraceOf(left, answer) } : acquired)
    })
  }

  /** Renewals must not wait for a poll, so a waiter asks again soon instead. */
  const checkWaiter = (answer: Answer, sent: Sent, target: Target): Answer => {
    const error = errorFor(answer)
    if (error !== undefined) return { _tag: "Failed", error }
    const reportedMillis = graceMillisIn(answer)
    const isUnexpected = reportedMillis !== undefined && investigate(reportedMillis, sent, target)
    return isUnexpected && policy.trusts ? withGraceOf(unexpectedGraceMillis, answer) : answer
  }

  const report = <A>(read: Effect.Effect<A, BackendError>) =>
    Effect.flatMap(read, (found) => {
      grace.apply({ _tag: "Asked" })
      return Effect.map(grace.settled, () => {
        const { state } = grace
        // Otherwise the processes that take locks may have turned the grace off, and a report of it would mislead.
        const concernsAnybody = !policy.trusts || Machine.isUsed(state) || Boolean(state.server?.graceMillis)
        const graceMillis = state.server && concernsAnybody ? millisLeft() : 0
        return [found, graceMillis > 0 ? { graceMillis } : {}] as const
      })
    })

  return {
    ...store,
    acquire: (request) => {
      const [sent, target] = [use(), defined(request.claims[0], "a request has a claim")]
      return Effect.flatMap(store.acquire(request), (acquired) => check(acquired, sent, target))
    },
    refresh: (request) => {
      const sent = use()
      const targetAt = (index: number) => defined(request.items[index], "each answer has an item").target
      return Effect.map(store.refresh(request), (answers) => {
        if (answers.some(({ _tag }) => _tag === "Held")) grace.apply({ _tag: "Served", sentAt: sent.sentAt })
        return answers.map((answer, index) => checkWaiter(answer, sent, targetAt(index)))
      })
    },
    inspect: (target, extent) =>
      extent === "brief"
        ? store.inspect(target, extent)
        : Effect.map(report(store.inspect(target)), ([found, left]) => ({ ...found, ...left })),
    servers: Effect.map(report(store.servers), ([all, left]) => {
      const noGrace = grace.whyNone
      return all.map((one) => ({ ...one, ...left, ...noGrace && { noGrace } }))
    })
  }
}

const withGraceOf = <A extends AcquireAnswer | Answer>(graceMillis: number, answer: A): A => ({
  ...answer,
  graceMillis
})
