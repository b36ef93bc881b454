/** Interrupts the work under a lease, and the child fibers that it has forked (G77, forked fibers). */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { LiveLease } from "../../lease/leaseScheduler.js"
import { canInterruptInPlace } from "../../runtime/assumptions.js"

/** Interrupts an effect at most once, in the fiber that runs it. In a batch of Effect 3, that fiber changes. */
export class Interruption {
  private mustStop = false
  private interrupter: Edition.Internals.Interrupter | undefined

  constructor(private fiber: Edition.AnyFiber | undefined) {}

  /** `undefined` while no fiber runs the effect. */
  moveTo(fiber: Edition.AnyFiber | undefined): void {
    this.fiber = fiber
    if (this.mustStop) this.interrupt()
  }

  /** The fiber goes first, so that it does not react to the end of a fork. It can resume on this stack and fork more. */
  interruptWith(forks: Forks): void {
    const forked = forks.stopAtOnce ? forks.running() : []
    this.interrupt()
    forked.forEach(interruptFamily)
  }

  get withdraw(): Effect.Effect<void> {
    return this.interrupter?.withdraw ?? Effect.void
  }

  private interrupt(): void {
    this.mustStop = true
    if (this.fiber === undefined || this.interrupter !== undefined) return
    this.interrupter = Edition.Internals.interrupterOf(this.fiber)
    Edition.callIsolatingThrows(this.interrupter.interrupt, undefined)
  }
}

export class Forks {
  /** Stays empty for an effect in a fiber of its own, whose children end with it. */
  running: () => ReadonlyArray<Edition.AnyFiber> = () => []

  constructor(private readonly lease: LiveLease) {}

  /**
   * Whether the forks and their descendants stop together with the effect. While the lease is still held there is time
   * for Effect's own order, on which a finalizer that needs a child relies.
   */
  get stopAtOnce(): boolean {
    return this.lease.state._tag === "Ended" || Edition.interruptsChildrenAtOnce
  }

  /** Interrupts them and waits for their finalizers, so that they cannot overlap what the caller does next. */
  stop(): Effect.Effect<void> {
    return Effect.suspend(() => stopForks(this.running(), this.stopAtOnce))
  }
}

const stopForks = (forks: ReadonlyArray<Edition.AnyFiber>, atOnce: boolean): Effect.Effect<void> => {
  forks.forEach(atOnce ? interruptFamily : Edition.interrupt)
  return Effect.forEach(forks, Fiber.await, { discard: true })
}

const interrupted = new WeakSet<Edition.AnyFiber>()

/** Acts once, because a second interruption would also hit what its finalizers have forked, such as a `timeout`. */
export const interruptFamily = (fork: Edition.AnyFiber): void => {
  if (interrupted.has(fork)) return
  interrupted.add(fork)
  const family = Edition.interruptsChildrenAtOnce ? [fork] : Edition.Internals.familyOf(fork)
  family.forEach(Edition.interrupt)
}

/** Stops the child fibers of an effect when it ends. `guard` does that only after a loss. */
export const stoppingForks = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.flatMap(canInterruptInPlace, (inPlace) =>
    Effect.withFiber<A, E, R>((fiber) => {
      // `guard` has then given the effect a fiber of its own, whose children end with it.
      if (!inPlace) return effect
      const running = Edition.Internals.trackForks(fiber)
      return Effect.onExit(effect, () => stopForks(running(), Edition.interruptsChildrenAtOnce))
    }))
