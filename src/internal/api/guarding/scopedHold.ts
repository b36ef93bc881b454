/**
 * Holds a lease until a scope closes (R83, scoped locks). It does for the rest of that scope what `guard` does for an
 * effect: it begins at the grant, and ends in a finalizer.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { LockLostError } from "../../../DlockError.js"
import { isLost, isToldToStop } from "../../lease/leaseMachine.js"
import type { ScopeAbilities } from "../../runtime/assumptions.js"
import { scopeAbilities } from "../../runtime/assumptions.js"
import { thenReport } from "../../runtime/leftovers.js"
import type { BoundLease, Hold } from "../holds/holds.js"
import * as Holds from "../holds/holds.js"
import * as LostHolds from "../holds/lostHolds.js"
import { Forks, Interruption } from "./forks.js"
import type { Held } from "./holders.js"
import { Locks } from "./holders.js"
import { warnOfOpenScope, warnOfOverrun, wasLeftToExpire } from "./overrun.js"
import { releaseAtClose } from "./release.js"
import { refuseClosedScope, warnIfUnattended, warnOfClosedScope } from "./scopeMistakes.js"

/** Run it uninterruptibly, in the fiber that has acquired the lease. */
export const holdInScope = (fiber: Edition.AnyFiber, bound: BoundLease, scope: Scope.Scope): Effect.Effect<void> =>
  Effect.flatMap(scopeAbilities(), (can) =>
    // Effect cannot remove a finalizer from a scope, but a forked scope leaves its parent when it closes.
    Effect.flatMap(Scope.fork(scope), (own) => {
      const hold = Holds.add(fiber, bound, scope)
      const scoped = new ScopedHold(hold, own, holderOf(fiber, bound, can), can)
      return Effect.flatMap(
        Effect.exit(Scope.addFinalizer(own, scoped.finalizer)),
        () => scoped.hasClosed ? refuseClosedScope(bound) : Holds.announce(fiber, hold)
      )
    }))

/** The fiber that has acquired the lease, or has inherited it from the winner of a race. */
interface Holder {
  readonly fiber: Edition.AnyFiber
  readonly forks: Forks
  /** Without Effect's internals there is none, and the fiber is interrupted for good. */
  readonly interruption: Interruption | undefined
}

const holderOf = (
  fiber: Edition.AnyFiber,
  { lease }: BoundLease,
  { interruptInPlace: inPlace }: ScopeAbilities
): Holder => {
  const forks = new Forks(lease)
  if (inPlace) forks.running = Edition.Internals.trackForks(fiber)
  return { fiber, forks, interruption: inPlace ? new Interruption(fiber) : undefined }
}

class ScopedHold implements Held {
  hasClosed = false
  /** Whether a release by its handle has taken it out of the scope. */
  #hasLeft = false
  /** Until that fiber or the scope ends. A long-lived scope must not keep a fiber that has ended. */
  #holder: Holder | undefined
  /** Set once the holder has been interrupted. */
  #stoppedBy: LockLostError | undefined
  /** A closing layer waits for the holder until this is called (R80, closing with work). */
  #endWork: (() => void) | undefined
  #cancelWarning: (() => void) | undefined
  readonly #start: Edition.Start<never>
  readonly #removals: Array<() => void>
  /** The locks of the latest holder, even after its end. */
  #siblings: Locks
  /** The holds of earlier holders, which their forks still see. */
  readonly #earlier: Array<Hold> = []

  constructor(private hold: Hold, own: Scope.Closeable, holder: Holder, private readonly can: ScopeAbilities) {
    const { bound, bound: { env: { engine }, lease } } = hold
    this.#holder = holder
    this.#start = Edition.starter(holder.fiber)
    this.#endWork = engine.work.begin(lease)
    bound.leaveScope = Effect.suspend(() => {
      // Only the end of the scope itself may let an interrupted holder go on.
      if (this.#stoppedBy !== undefined) return Effect.void
      this.#hasLeft = true
      return Scope.close(own, Exit.void)
    })
    this.#siblings = Locks.add(holder.fiber, this, can)
    this.#removals = [...watchLoss(hold), engine.watch(lease, () => this.#onToldToStop())]
    warnIfUnattended(this.#start, bound, () => this.hasClosed || this.#holderInScope() !== undefined)
    // A request to stop can arrive before the grant (R30, early messages).
    if (lease.state._tag === "Held" && isToldToStop(lease.state)) this.#onToldToStop()
  }

  /** Effect 3 interrupts the finalizers of a scope whose closing is interrupted. */
  readonly finalizer = Effect.uninterruptible(Effect.withFiber<void>((closer) => {
    // SAFETY: a finalizer has no error type, so every call that acquires for a scope declares this error. A defect would
    // end a worker that survives every other outage.
    const closed = this.#close(closer) as Effect.Effect<void>
    return thenReport(closed, this.hold.bound.lease.terms.leftovers)
  }))

  encloses(fiber: Edition.AnyFiber): boolean {
    return Holds.isInScopeOf(fiber, this.hold)
  }

  passTo(heir: Edition.AnyFiber): Effect.Effect<void> {
    const { bound, bound: { env: { engine }, lease } } = this.hold
    const hasHolder = this.#holder !== undefined && !Edition.hasEnded(this.#holder.fiber)
    if (this.hasClosed || hasHolder || engine.closed) return Effect.void
    this.#earlier.push(this.hold)
    this.hold = Holds.inherit(heir, this.hold)
    this.#holder = holderOf(heir, bound, this.can)
    this.#siblings.delete(this)
    this.#siblings = Locks.add(heir, this, this.can)
    this.#stoppedBy = undefined
    this.#endWork ??= engine.work.begin(lease)
    this.#removals.push(...watchLoss(this.hold))
    if (isToldToStop(lease.state)) this.#onToldToStop()
    return Holds.announce(heir, this.hold)
  }

  get withdrawal(): Effect.Effect<void> | undefined {
    return this.#stoppedBy && this.#holder?.interruption?.withdraw
  }

  onHolderEnd(): void {
    this.#holder = undefined
    this.#finishWork()
    if (this.#stoppedBy !== undefined) this.#warn()
  }

  #onToldToStop(): void {
    const { env: { engine }, lease } = this.hold.bound
    const isReleased = lease.state._tag === "Ended" && !isLost(lease.state)
    if (isReleased || wasLeftToExpire(lease)) return this.#finishWork()
    const holder = this.#stoppedBy === undefined ? this.#holderToStop() : this.#holder
    if (holder !== undefined) this.#stoppedBy ??= engine.lossOf(lease)
    else if (engine.closed) this.#finishWork()
    this.#warn()
    // The holder can resume on this stack and close the scope, so this comes last.
    if (holder?.interruption !== undefined) holder.interruption.interruptWith(holder.forks)
    else if (holder !== undefined) Edition.interrupt(holder.fiber)
  }

  #holderToStop(): Holder | undefined {
    const { hold, hold: { bound } } = this
    const { closer } = bound.env.engine
    // A layer often closes just before the scope around it, after all work.
    if (bound.watchedBy !== undefined || (closer !== undefined && Holds.isHolderOrFork(closer, hold))) return undefined
    return this.#holderInScope()
  }

  /** A fiber that has built a layer, or filled a scope for others, has moved on to unrelated work. */
  #holderInScope(): Holder | undefined {
    return this.#holder && this.encloses(this.#holder.fiber) ? this.#holder : undefined
  }

  #finishWork(): void {
    this.#endWork?.()
    this.#endWork = undefined
  }

  #warn(): void {
    const [{ bound }, isStopped] = [this.hold, this.#stoppedBy !== undefined]
    const isStopping = isStopped && (this.#holder !== undefined || bound.lease.state._tag === "Held")
    this.#cancelWarning?.()
    this.#cancelWarning = isStopping
      ? warnOfOverrun(this.#start, bound)
      : warnOfOpenScope(this.#start, bound, isStopped)
  }

  #close(closer: Edition.AnyFiber): Effect.Effect<void, LockLostError> {
    const { hold, hold: { bound } } = this
    const own = this.#holder?.fiber === closer ? this.#holder : undefined
    // A fork that closes the scope for its holder is probably awaited by it.
    const other = this.#hasLeft || Holds.isHolderOrFork(closer, hold) ? undefined : this.#holderInScope()
    this.hasClosed = true
    this.#holder = undefined
    this.#siblings.delete(this)
    for (const remove of this.#removals) remove()
    this.#cancelWarning?.()
    const released = Effect.suspend(() => {
      for (const one of [...this.#earlier, hold]) Holds.remove(one)
      this.#finishWork()
      return this.#hasLeft ? Effect.void : releaseAtClose(hold, this.#stoppedBy !== undefined)
    })
    const lost = this.#stoppedBy
    if (own !== undefined) {
      return lost === undefined
        ? Effect.tapError(released, () => own.forks.stop())
        : Effect.all(
          [own.interruption?.withdraw ?? Effect.void, own.forks.stop(), released, Effect.fail(lost)],
          discard
        )
    }
    const stopped = other === undefined ? Effect.void : this.#stopHolder(other.fiber)
    // A holder that a closing layer has stopped is no news to a scope that closes after it.
    const failed = lost === undefined || bound.env.engine.closed ? Effect.void : Effect.fail(lost)
    return Effect.all([stopped, released, failed], discard)
  }

  /** The holder must not go on after the release. The wait has a limit, because the holder may wait for the closer. */
  #stopHolder(holder: Edition.AnyFiber): Effect.Effect<void> {
    return Effect.suspend(() => {
      const { bound, bound: { lease } } = this.hold
      if (wasLeftToExpire(lease)) return Effect.void
      if (this.#stoppedBy === undefined) warnOfClosedScope(bound)
      Edition.interrupt(holder)
      return Effect.asVoid(Fiber.await(this.#start(Effect.timeout(Fiber.await(holder), lease.terms.ttlMillis))))
    })
  }
}

/** Without renewal, a lock is often left to expire while its scope goes on. */
const watchLoss = (hold: Hold): ReadonlyArray<() => void> => hold.bound.lease.terms.renew ? [LostHolds.watch(hold)] : []

const discard = { discard: true } as const
