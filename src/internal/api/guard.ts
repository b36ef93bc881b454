/** Runs an effect while a lease is held, and interrupts it and its forks when the lease ends. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type { LockLostError } from "../../DlockError.js"
import { canInterruptInPlace } from "../assumptions.js"
import type { Restore } from "../lease/leaseEngine.js"
import type { BoundLease } from "./holds.js"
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
  bound: BoundLease,
  effect: Effect.Effect<A, E, R>,
  forks?: Forks
): Effect.Effect<A, E | LockLostError, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.withFiber((fiber) => guardIn(fiber, restore, bound, effect, forks ?? new Forks()))
  )

/**
 * Like `guard`, for a fiber that is in an uninterruptible region already.
 *
 * The effect runs in the caller's own fiber, as with Effect's semaphore. In another fiber it would have other children
 * and references, and could not close the scope that the caller was forked in.
 */
export const guardIn = <A, E, R>(
  fiber: Edition.AnyFiber,
  restore: Restore,
  bound: BoundLease,
  effect: Effect.Effect<A, E, R>,
  forks: Forks
): Effect.Effect<A, E | LockLostError, R> =>
  Effect.flatMap(canInterruptInPlace, (inPlace) => {
    const { env: { engine }, lease } = bound
    const lost = engine.lossOf(lease)
    if (lost !== undefined) return Effect.fail(lost)
    const unwatch = inPlace ? interruptOnEnd(fiber, bound, forks) : () => Effect.void
    return Holds.during(fiber, bound, restore(inPlace ? effect : runInFork(bound, effect)), (exit) => {
      const withdraw = unwatch()
      const lost = engine.lossOf(lease)
      if (lost === undefined) return exit
      return withdraw.pipe(Effect.andThen(forks.stop()), Effect.andThen(failWithLoss(exit, lost)))
    })
  })

/**
 * Interrupts the fiber and its new forks when the lease ends. The returned function stops watching, and gives the
 * effect that withdraws the interruption of the fiber.
 */
const interruptOnEnd = (
  fiber: Edition.AnyFiber,
  { env: { engine }, lease }: BoundLease,
  forks: Forks
): () => Effect.Effect<void> => {
  forks.running = Edition.Internals.trackForks(fiber)
  let withdraw = Effect.void
  const unwatch = engine.onEnd(lease, () => {
    const interrupter = Edition.Internals.interrupterOf(fiber)
    withdraw = interrupter.withdraw
    // The fiber goes first, so that it does not react to the end of a fork. It can resume on this stack and fork more.
    const forked = forks.running()
    Edition.callIsolatingThrows(interrupter.interrupt, undefined)
    forked.forEach(interruptOnce)
  })
  return () => {
    unwatch()
    return withdraw
  }
}

/** The fallback without Effect's internals: races the effect against the loss of the lease. */
const runInFork = <A, E, R>(
  { env: { engine }, lease }: BoundLease,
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
