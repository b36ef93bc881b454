/** Runs an effect while a lease is held, and interrupts it and its forks when the lease ends. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type { LockLostError } from "../../DlockError.js"
import { canInterruptInPlace } from "../assumptions.js"
import type { OwnedLease } from "./holds.js"
import * as Holds from "./holds.js"

/** The child fibers that a guarded effect has forked (G77, forked fibers). */
export class Forks {
  /** Stays empty for an effect in a fiber of its own, whose children end with it. */
  running: () => ReadonlyArray<Edition.AnyFiber> = () => []

  /** Interrupts them and waits for their finalizers, so that they cannot overlap what the caller does next. */
  stop(): Effect.Effect<void> {
    return Effect.suspend(() => {
      const forks = this.running()
      forks.forEach(interruptOnce)
      return Effect.forEach(forks, Fiber.await, { discard: true })
    })
  }
}

const interrupted = new WeakSet<Edition.AnyFiber>()

/** A second interruption would also hit the fibers that its finalizers have forked, such as those of a `timeout`. */
const interruptOnce = (fork: Edition.AnyFiber): void => {
  if (interrupted.has(fork)) return
  interrupted.add(fork)
  Edition.Internals.familyOf(fork).forEach(Edition.interrupt)
}

/**
 * Fails if the lease was lost, whatever the effect returned. The lease is checked once more at the end, because an
 * effect that blocks the event loop past the deadline ends before any timer can fire. A caller that can find a loss
 * even later passes `forks`, and stops them itself.
 */
export const guard = <A, E, R>(
  owned: OwnedLease,
  effect: Effect.Effect<A, E, R>,
  forks?: Forks
): Effect.Effect<A, E | LockLostError, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.withFiber<A, E | LockLostError, R>((fiber) => {
      const { env: { engine }, lease } = owned
      const lost = engine.lossOf(lease)
      if (lost !== undefined) return Effect.fail(lost)
      const hold = Holds.add(fiber, owned)
      const ownForks = forks ?? new Forks()
      const run = Effect.flatMap(
        Effect.andThen(Holds.announce(fiber, hold), canInterruptInPlace),
        (inPlace) =>
          inPlace
            ? runInPlace(fiber, owned, restore(effect), ownForks)
            : Effect.exit(restore(runInFork(owned, effect)))
      )
      return Effect.flatMap(run, (exit) => {
        Holds.remove(hold)
        const lost = engine.lossOf(lease)
        return lost === undefined ? exit : Effect.andThen(ownForks.stop(), failWithLoss(exit, lost))
      })
    })
  )

/**
 * Runs the effect in the caller's own fiber, as Effect's semaphore does. In another fiber it would have other children
 * and references, and could not close the scope that the caller was forked in.
 */
const runInPlace = <A, E, R>(
  fiber: Edition.AnyFiber,
  { env: { engine }, lease }: OwnedLease,
  effect: Effect.Effect<A, E, R>,
  forks: Forks
): Effect.Effect<Exit.Exit<A, E>, never, R> => {
  const { interrupt, withdraw } = Edition.Internals.interrupterOf(fiber)
  forks.running = Edition.Internals.trackForks(fiber)
  let isInterrupted = false
  const unwatch = engine.onEnd(lease, () => {
    isInterrupted = true
    // The fiber goes first, so that it does not react to the end of a fork. It can resume on this stack and fork more.
    const forked = forks.running()
    Edition.callIsolatingThrows(interrupt, undefined)
    forked.forEach(interruptOnce)
  })
  return Effect.flatMap(Effect.exit(effect), (exit) => {
    unwatch()
    return isInterrupted ? Effect.as(withdraw, exit) : Effect.succeed(exit)
  })
}

/** The fallback without Effect's internals: races the effect against the loss of the lease. */
const runInFork = <A, E, R>(
  { env: { engine }, lease }: OwnedLease,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.raceFirst(effect, Effect.interruptible(Effect.catch(engine.lost(lease), () => Effect.interrupt)))

/** Puts the loss before the effect's own failure. An interruption only shows that the loss has stopped the effect. */
export const failWithLoss = <E>(
  exit: Exit.Exit<unknown, E>,
  lost: LockLostError
): Effect.Effect<never, E | LockLostError> =>
  Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)
    ? Effect.fail(lost)
    : Effect.failCause(Cause.combine(Cause.fail(lost), Edition.withoutInterrupts(exit.cause)))
