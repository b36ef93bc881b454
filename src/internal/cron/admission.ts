/** Spreads the jobs of one tick over turns of the event loop, so that leases are renewed in between (R73, admission). */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { monotonic } from "../engine/clock.js"
import { cronTurnJobs, cronTurnMillis } from "../engine/limits.js"
import { detached } from "../runtime/background.js"
import { afterTurn } from "../runtime/eventLoop.js"

/**
 * Waits until a job may go on. There is nothing to give back, so a slow job or server keeps nobody waiting. A job whose
 * start is stored passes the signal of its attempt, which also ends the wait.
 */
export type Admit = (signal?: AbortSignal) => Effect.Effect<void>

/** For the store in memory, because a test clock does not wait for turns of the event loop. */
export const admitImmediately: Admit = () => Effect.void

export const makeAdmit = (now: () => number): Admit => {
  const [started, waking] = [new Set<() => void>(), new Set<() => void>()]
  let isScheduled = false

  /** Stored starts have priority, because a crash would cost their ticks. One wake-up precedes them, or it could starve. */
  function* inOrder(): Generator<() => void, undefined> {
    const [oldest] = waking
    if (oldest !== undefined) yield oldest
    yield* started
    yield* waking
  }

  const scheduleTurn = (): void => {
    isScheduled = started.size + waking.size > 0
    if (!isScheduled) return
    const waiters = inOrder()
    let endsAt: number | undefined
    const admitNext = () => {
      endsAt ??= now() + cronTurnMillis
      if (now() < endsAt) waiters.next().value?.()
    }
    // Each job gets a callback of its own, so that its microtasks have run when the next one reads the clock.
    for (let i = 0; i < cronTurnJobs; i++) afterTurn(admitNext)
    afterTurn(scheduleTurn)
  }

  return (signal) =>
    Edition.callback((resume) => {
      const queue = signal === undefined ? waking : started
      const leave = () => {
        queue.delete(proceed)
        signal?.removeEventListener("abort", proceed)
      }
      const proceed = () => {
        leave()
        resume(Effect.void)
      }
      if (signal?.aborted) return proceed()
      signal?.addEventListener("abort", proceed)
      queue.add(proceed)
      if (!isScheduled) detached(scheduleTurn)
      return Effect.sync(leave)
    })
}

export const admitInTurns: Effect.Effect<Admit> = Effect.clockWith((clock) =>
  Effect.sync(() => makeAdmit(() => monotonic(clock)))
)
