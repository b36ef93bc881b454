/** Runs a command only while a lease lasts. */
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { LockLostError } from "../../src/DlockError.js"
import type * as Lock from "../../src/Lock.js"
import { CommandError, lockLost, notStarted } from "../shared/errors.js"
import { quote } from "../shared/view.js"
import { forwardSignals } from "./forwarding.js"
import { startGated } from "./gatedCommand.js"
import type { Session } from "./session.js"
import { isRunning, killingMillis, membersOf, signalSession } from "./session.js"
import type { Deadlines } from "./watchdog.js"
import { monotonicMillis, stoppedCode } from "./watchdog.js"
import type { Watchdog } from "./watchdogProcess.js"

const unwatched = new CommandError({
  reason: "Unwatched",
  message: "The watchdog died, so the command was stopped."
})

/** The safety margins for a lease with this ttl, in milliseconds. */
export const marginsOf = (ttl: Duration.Duration) => {
  const millis = Duration.toMillis(ttl)
  return {
    /** What is left of the lease when the command gets SIGTERM, and when it gets SIGKILL. */
    stop: millis / 4,
    kill: Math.max(millis / 20, 100),
    /** How often the watchdog gets the new end of the lease. */
    updateEvery: Math.min(millis / 20, 1000)
  }
}

/** npm and `timeout` repeat a signal at once. A SIGINT that comes later than this is a person's second Ctrl-C. */
const echoMillis = 500

const pause = Effect.sleep("10 millis")

/** Ends the rest of the session: with SIGTERM now, and with SIGKILL at `killAt`. */
const endSession = (session: Session, killAt: number): Effect.Effect<void> =>
  Effect.gen(function*() {
    if (monotonicMillis() < killAt) signalSession(session, "SIGTERM")
    while (monotonicMillis() < killAt) {
      if (!isRunning(session)) return
      yield* pause
    }
    const giveUpAt = monotonicMillis() + killingMillis
    do {
      signalSession(session, "SIGKILL")
      yield* pause
    } while (isRunning(session) && monotonicMillis() < giveUpAt)
  })

/** How long processes can outlive the first one if the command was not asked to stop. */
const defaultDrainMillis = 3000

/** How long after Ctrl-C a drain says what it waits for. */
const explainAfterMillis = 1000

const explainWait = (session: Session): Effect.Effect<void> => {
  const names = new Set(membersOf(session)?.filter(({ runs }) => runs).map(({ name }) => quote(name)))
  const list = names.size > 0 ? ` (${[...names].join(", ")})` : ""
  return Console.error(
    `dlock: waiting for the processes that the command left behind${list}. Press Ctrl-C again to stop them.`
  )
}

/**
 * Gives the processes that outlive the first one time to end by themselves. A signal would cut off the output of
 * `>(gzip)`, or kill a worker behind `npm start` that is already shutting down.
 */
const drain = (
  session: Session,
  limitMillis: () => number,
  sinceInterrupt: () => number
): Effect.Effect<void> =>
  Effect.gen(function*() {
    const startedAt = monotonicMillis()
    let hasExplained = false
    while (isRunning(session)) {
      const limit = limitMillis()
      if (monotonicMillis() >= startedAt + limit) {
        return yield* Console.error(
          `dlock: warning: stopping the processes that still run ${limit / 1000}s after the command ended. ` +
            "To let them finish, make the command wait for them."
        )
      }
      if (!hasExplained && sinceInterrupt() >= explainAfterMillis) {
        hasExplained = true
        yield* explainWait(session)
      }
      yield* pause
    }
  })

interface Guarded {
  readonly command: ReadonlyArray<string>
  readonly ttl: Duration.Duration
  readonly watchdog: Watchdog
  /** Called just before the command runs. */
  readonly onStart: () => void
}

/**
 * Runs the command under the lock and returns its exit code. The lock is held until its whole session has ended.
 */
export const runGuarded =
  ({ command, onStart, ttl, watchdog }: Guarded) =>
  (lock: Lock.Lock): Effect.Effect<number, CommandError | LockLostError> =>
    Effect.scoped(Effect.gen(function*() {
      const margins = marginsOf(ttl)
      const env = { DLOCK_KEY: lock.key, DLOCK_FENCING_TOKEN: String(lock.fencingToken) }
      // The latest deadline for the watchdog. This process enforces it too, in case the watchdog is frozen. The command
      // starts only after the watchdog has confirmed it.
      let killAt = 0
      let hasStopped = false
      const end = (session: Session) =>
        Effect.suspend(() => {
          hasStopped = true
          return endSession(session, Math.min(killAt, monotonicMillis() + margins.stop - margins.kill))
        })
      const gated = yield* Effect.acquireRelease(startGated(command, env), ({ session }) => end(session))
      const { session } = gated
      let drainMillis = defaultDrainMillis
      let stopAt = 0
      // From `stopAt` on, the watchdog is ending the processes, and they must not get a second SIGTERM.
      const isEnding = () => hasStopped || monotonicMillis() >= stopAt
      let interruptedAt: number | undefined
      const sinceInterrupt = () => interruptedAt === undefined ? 0 : monotonicMillis() - interruptedAt
      const onSignal = (signal: NodeJS.Signals) => {
        if (signal !== "SIGINT" && signal !== "SIGTERM") return
        if (signal === "SIGINT") interruptedAt ??= monotonicMillis()
        const isUrgent = signal === "SIGINT" && sinceInterrupt() > echoMillis
        drainMillis = isUrgent ? 0 : Math.max(defaultDrainMillis, Duration.toMillis(ttl))
      }
      yield* forwardSignals(session, { isEnding, onSignal })
      const nextDeadlines = Effect.suspend(() => {
        // The time is read first. If this process is frozen in between, the lease seems shorter than it is, never
        // longer.
        const now = monotonicMillis()
        return Effect.map(lock.remaining, (remaining): Deadlines => {
          const end = now + Duration.toMillis(remaining)
          killAt = end - margins.kill
          stopAt = end - margins.stop
          return { session, stopAt, killAt }
        })
      })
      if (!(yield* Effect.flatMap(nextDeadlines, watchdog.watch))) {
        const isLate = (yield* watchdog.exitCode) === stoppedCode
        return yield* notStarted(isLate ? "its lock was about to expire" : "its watchdog has died")
      }
      onStart()
      yield* gated.open
      const drained = Effect.tap(
        gated.exitCode,
        drain(session, () => isEnding() ? Infinity : drainMillis, sinceInterrupt)
      )
      const ended = Effect.tap(Effect.raceFirst(drained, watchdog.exitCode), () => end(session))
      const updateDeadlines = Effect.suspend(() =>
        Effect.sleep(Math.min(margins.updateEvery, killAt - monotonicMillis()))
      ).pipe(
        Effect.andThen(nextDeadlines),
        Effect.flatMap(watchdog.update)
      )
      // The watchdog has stopped the command by then, unless the watchdog is frozen.
      const expired = Effect.repeat(updateDeadlines, { while: () => monotonicMillis() < killAt }).pipe(
        Effect.andThen(end(session)),
        Effect.as("expired" as const)
      )
      const code = yield* Effect.raceFirst(ended, expired)
      const watchdogCode = yield* watchdog.dismiss
      if (code === "expired" || watchdogCode === stoppedCode) return yield* lockLost(lock.key, "Unreachable", ttl)
      return watchdogCode === 0 ? code : yield* unwatched
    }))
