/** Knows which shared jobs of this process wait for which, and ends a cycle among them (R61, no waiting for oneself). */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import { FanoutError } from "../../../DlockError.js"
import { stacklessError } from "../../port/errors.js"
import { sleep } from "../../timing/clock.js"
import type { FlightName, SharedJob, Wait } from "../holds/sharedJob.js"
import { ByFlight, jobOf, running } from "../holds/sharedJob.js"

/**
 * Whether the current job waits for a call, if the call's fiber cannot show that. `inferred`: the call has only
 * inherited the job's context, as those from a socket or a shared queue do.
 */
export const JobWaits = Context.Reference<"evidently" | "inferred" | "no" | undefined>("effect-dlock/JobWaits", {
  defaultValue: () => undefined
})

const waits = new ByFlight<Wait>()

export type CycleGuard = <A, E>(outcome: Effect.Effect<A, E>) => Effect.Effect<A, E | FanoutError>

/**
 * Waits for a flight, unless that flight waits for the job in which the fiber runs. A call makes its guard before it
 * suspends, because only then can it tell whether it belongs to the job's synchronous start.
 */
export const unlessCyclic = (fiber: Edition.AnyFiber, name: FlightName): CycleGuard => {
  const job = jobOf(fiber)
  if (job === undefined) return identity
  const jobWaits = Context.get(Edition.contextOf(fiber), JobWaits) ?? (job.isStarting ? "evidently" : undefined)
  if (jobWaits === "no") return identity
  const isEvident = () => jobWaits === undefined ? job.owns(fiber) : jobWaits === "evidently"
  return (outcome) => guard({ job, name, isEvident }, outcome)
}

const guard = <A, E>(wait: Wait, outcome: Effect.Effect<A, E>): Effect.Effect<A, E | FanoutError> => {
  const { job, name } = wait
  return Effect.uninterruptibleMask((restore): Effect.Effect<A, E | FanoutError> => {
    const isSuspect = closesCycle(wait)
    if (isSuspect && closesCycle(wait, ({ isEvident }) => isEvident())) return abandoned(name, "would wait")
    job.waits.add(wait)
    waits.add(name, wait)
    return Effect.ensuring(
      restore(isSuspect ? Effect.raceFirst(Effect.interruptible(outcome), failIfStuck(wait)) : outcome),
      Effect.sync(() => {
        job.waits.delete(wait)
        waits.delete(name, wait)
      })
    )
  })
}

/** A job that does not really wait for the call will probably have ended by then. */
const failIfStuck = (wait: Wait): Effect.Effect<never, FanoutError> => {
  const millis = Math.min(...[wait.job, ...running.of(wait.name)].map((job) => job.selfCallMillis))
  return Effect.interruptible(
    Effect.flatMap(sleep(millis), () => closesCycle(wait) ? abandoned(wait.name, "seems to wait") : Effect.never)
  )
}

const abandoned = ({ id }: FlightName, waits: string): Effect.Effect<never, FanoutError> => {
  const cause = stacklessError(`its own job made this call, and ${waits} for itself. Use another id inside the job`)
  return Effect.fail(new FanoutError({ id, reason: "Abandoned", cause }))
}

/**
 * Whether the waits that count lead from this one back to its job. Searches from both ends in turn, because either can
 * lead to thousands of jobs, and the shorter search is enough.
 */
const closesCycle = (wait: Wait, counts: (wait: Wait) => boolean = () => true): boolean => {
  if (!wait.job.isRunning || !counts(wait)) return false
  const awaited = [...running.of(wait.name)]
  const forward = reachable(awaited, function*(job) {
    for (const next of job.waits) if (counts(next)) yield* running.of(next.name)
  })
  const backward = reachable([wait.job], function*(job) {
    for (const next of waits.of(job)) if (next.job.isRunning && counts(next)) yield next.job
  })
  while (true) {
    const behind = backward.next()
    if (behind.done || awaited.includes(behind.value)) return !behind.done
    const ahead = forward.next()
    if (ahead.done || ahead.value === wait.job) return !ahead.done
  }
}

/** Yields a job for each step, so some more than once. */
function* reachable(
  from: ReadonlyArray<SharedJob>,
  neighboursOf: (job: SharedJob) => Iterable<SharedJob>
): Generator<SharedJob, void> {
  yield* from
  const jobs = new Set(from)
  for (const job of jobs) {
    for (const next of neighboursOf(job)) {
      jobs.add(next)
      yield next
    }
  }
}
