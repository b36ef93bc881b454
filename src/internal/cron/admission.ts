/** Spreads the jobs of one tick over turns of the event loop, so that leases are renewed in between (R73, admission). */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { detached } from "../runtime/background.js"
import { afterTurn } from "../runtime/eventLoop.js"
import { monotonic } from "../timing/clock.js"
import { cronOverdueTurnMillis, cronTurnJobs, cronTurnMillis } from "../timing/limits.js"

/**
 * Waits until a job may go on. There is nothing to give back, so a slow job or server keeps nobody waiting. After
 * `patienceMillis` the job is overdue, and no longer waits for its place. A job whose start is stored passes the
 * signal of its attempt, which also ends the wait.
 */
export type Admit = (patienceMillis: number, signal?: AbortSignal) => Effect.Effect<void>

/** For the store in memory, because a test clock does not wait for turns of the event loop. */
export const admitImmediately: Admit = () => Effect.void

interface Waiter {
  readonly overdueAt: number
  readonly proceed: () => void
}

export const makeAdmit = (now: () => number): Admit => {
  const [started, waking] = [new Set<Waiter>(), new Set<Waiter>()]
  let isScheduled = false
  let turnBeganAt = -Infinity

  /** Stored starts have priority, because a crash would cost their ticks. One wake-up precedes them, or it could starve. */
  function* inOrder(): Generator<Waiter, undefined> {
    const [oldest] = waking
    if (oldest !== undefined) yield oldest
    yield* started
    yield* waking
  }

  /** Each job gets a callback of its own, so that its microtasks have run when the next one reads the clock. */
  const ifWithin = (millis: number, admit: () => void): void =>
    afterTurn(() => {
      if (now() < turnBeganAt + millis) admit()
    })

  const scheduleTurn = (): void => {
    isScheduled = started.size + waking.size > 0
    if (!isScheduled) return
    const [waiters, time] = [inOrder(), now()]
    afterTurn(() => turnBeganAt = now())
    for (let i = 0; i < cronTurnJobs; i++) ifWithin(cronTurnMillis, () => waiters.next().value?.proceed())
    for (const queue of [started, waking]) {
      for (const { overdueAt, proceed } of queue) if (overdueAt <= time) ifWithin(cronOverdueTurnMillis, proceed)
    }
    afterTurn(scheduleTurn)
  }

  return (patienceMillis, signal) =>
    Edition.callback((resume) => {
      if (signal?.aborted) return resume(Effect.void)
      const queue = signal === undefined ? waking : started
      const leave = () => {
        signal?.removeEventListener("abort", proceed)
        return queue.delete(waiter)
      }
      const proceed = () => {
        if (leave()) resume(Effect.void)
      }
      const waiter = { overdueAt: now() + patienceMillis, proceed }
      signal?.addEventListener("abort", proceed)
      queue.add(waiter)
      if (!isScheduled) detached(scheduleTurn)
      else if (patienceMillis <= 0) detached(() => ifWithin(cronOverdueTurnMillis, proceed))
      return Effect.sync(() => void leave())
    })
}

export const admitInTurns: Effect.Effect<Admit> = Effect.clockWith((clock) =>
  Effect.sync(() => makeAdmit(() => monotonic(clock)))
)
