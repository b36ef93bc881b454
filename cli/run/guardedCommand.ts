/** Runs a command only while a lease lasts. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { BackendError, LockLostError } from "../../src/DlockError.js"
import type * as Lock from "../../src/Lock.js"
import { CommandError, lockLost, notStarted } from "../shared/errors.js"
import { startGated } from "./gatedCommand.js"
import type { ProcessGroup } from "./processGroup.js"
import { signalGroup } from "./processGroup.js"
import type { Deadlines } from "./watchdog.js"
import { monotonicMillis, stoppedCode } from "./watchdog.js"
import type { Watchdog } from "./watchdogProcess.js"

const unwatched = new CommandError({
  reason: "Unwatched",
  message: "The watchdog died, so the command was stopped."
})

/** The safety margins for a lease with this ttl, in milliseconds. */
const marginsOf = (ttl: Duration.Duration) => {
  const millis = Duration.toMillis(ttl)
  return {
    /** What is left of the lease when the command gets SIGTERM, and when it gets SIGKILL. */
    stop: millis / 4,
    kill: Math.max(millis / 20, 100),
    /** How often the watchdog gets the new end of the lease. */
    updateEvery: Math.min(millis / 20, 1000)
  }
}

/** Signals that are forwarded to the command. */
const forwardedSignals: ReadonlyArray<NodeJS.Signals> = [
  "SIGHUP",
  "SIGINT",
  "SIGQUIT",
  "SIGTERM",
  "SIGCONT",
  "SIGUSR1",
  "SIGUSR2",
  "SIGWINCH"
]

const forwardSignals = (group: ProcessGroup): Effect.Effect<void, never, Scope.Scope> => {
  const forward = (signal: NodeJS.Signals) => void signalGroup(group, signal)
  return Effect.acquireRelease(
    Effect.sync(() => forwardedSignals.forEach((signal) => process.on(signal, forward))),
    () => Effect.sync(() => forwardedSignals.forEach((signal) => process.off(signal, forward)))
  )
}

/** Ends the rest of the process group: with SIGTERM now, and with SIGKILL at `killAt`. */
const endGroup = (group: ProcessGroup, killAt: number): Effect.Effect<void> =>
  Effect.gen(function*() {
    const awaitExitUntil = (time: number) =>
      Effect.repeat(Effect.sleep("10 millis"), {
        while: () => signalGroup(group, 0) && monotonicMillis() < time
      })
    if (monotonicMillis() < killAt) {
      if (!signalGroup(group, "SIGTERM")) return
      yield* awaitExitUntil(killAt)
    }
    if (!signalGroup(group, "SIGKILL")) return
    // The wait is bounded because zombies stay until their parent reaps them. They are harmless.
    yield* awaitExitUntil(monotonicMillis() + 1000)
  })

interface Guarded {
  readonly command: ReadonlyArray<string>
  readonly ttl: Duration.Duration
  readonly watchdog: Watchdog
  /** Called just before the command runs. */
  readonly onStart: () => void
}

/**
 * Runs the command under the lock and returns its exit code. Processes that it leaves behind in its group end with it.
 */
export const runGuarded =
  ({ command, onStart, ttl, watchdog }: Guarded) =>
  (lock: Lock.Lock): Effect.Effect<number, BackendError | CommandError | LockLostError> =>
    Effect.scoped(Effect.gen(function*() {
      // The first lease of a former waiter can be short.
      yield* lock.extend()
      const margins = marginsOf(ttl)
      const env = { DLOCK_KEY: lock.key, DLOCK_FENCING_TOKEN: String(lock.fencingToken) }
      // The latest deadline for the watchdog. This process enforces it too, in case the watchdog is frozen. The command
      // starts only after the watchdog has confirmed it.
      let killAt = 0
      const end = (group: ProcessGroup) =>
        Effect.suspend(() => endGroup(group, Math.min(killAt, monotonicMillis() + margins.stop - margins.kill)))
      const gated = yield* Effect.acquireRelease(startGated(command, env), ({ group }) => end(group))
      const { group } = gated
      yield* forwardSignals(group)
      const nextDeadlines = Effect.suspend(() => {
        // The time is read first. If this process is frozen in between, the lease seems shorter than it is, never
        // longer.
        const now = monotonicMillis()
        return Effect.map(lock.remaining, (remaining): Deadlines => {
          const end = now + Duration.toMillis(remaining)
          killAt = end - margins.kill
          return { group, stopAt: end - margins.stop, killAt }
        })
      })
      if (!(yield* Effect.flatMap(nextDeadlines, watchdog.watch))) {
        const isLate = (yield* watchdog.exitCode) === stoppedCode
        return yield* notStarted(isLate ? "its lock was about to expire" : "its watchdog has died")
      }
      onStart()
      yield* gated.open
      const ended = Effect.tap(Effect.raceFirst(gated.exitCode, watchdog.exitCode), () => end(group))
      const updateDeadlines = Effect.suspend(() =>
        Effect.sleep(Math.min(margins.updateEvery, killAt - monotonicMillis()))
      ).pipe(
        Effect.andThen(nextDeadlines),
        Effect.flatMap(watchdog.update)
      )
      // The watchdog has stopped the command by then, unless the watchdog is frozen.
      const expired = Effect.repeat(updateDeadlines, { while: () => monotonicMillis() < killAt }).pipe(
        Effect.andThen(end(group)),
        Effect.as("expired" as const)
      )
      const code = yield* Effect.raceFirst(ended, expired)
      const watchdogCode = yield* watchdog.dismiss
      if (code === "expired" || watchdogCode === stoppedCode) return yield* lockLost(lock.key, "Unreachable")
      return watchdogCode === 0 ? code : yield* unwatched
    }))
