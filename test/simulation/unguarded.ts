/** Work that holds a lock for a scope, and relies on that scope alone to stop it (R83, scoped locks). */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import type { LockAcquisitionError } from "../../src/DlockError.js"
import type { LeaseRequest } from "../../src/internal/lease/leaseEngine.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import { graceMillisOf } from "./holdLimits.js"
import type { ScopedWork } from "./scopeJudge.js"
import type { Caller } from "./workload.js"

type Race = <A, E, R>(acquiring: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>

/** No world lasts that long, so the acquire always wins. */
const duration = "1 day"
const late = Effect.die("An acquire has outlasted its world")
const timeout: Race = (acquiring) => Effect.timeoutOrElse(acquiring, { duration, orElse: () => late })

const races: ReadonlyArray<Race> = [
  timeout,
  (acquiring) => timeout(timeout(acquiring)),
  (acquiring) =>
    Effect.flatMap(
      Effect.timeoutOption(acquiring, duration),
      (won) => Option.isSome(won) ? Effect.succeed(won.value) : late
    )
]

export class UnguardedCall {
  /** Set at the grant, because a holder that was asked to stop before it never receives its lock. */
  private work: ScopedWork | undefined

  constructor(private readonly caller: Caller, private readonly request: LeaseRequest<LockAcquisitionError>) {}

  run(): Effect.Effect<void> {
    return this.caller.world.random.chance(0.3) ? this.inFork() : this.inPlace()
  }

  private inPlace(): Effect.Effect<void> {
    const held = Effect.ensuring(this.hold(undefined), this.tell("onClosing"))
    return this.judged(Effect.scoped(held))
  }

  /** The caller closes the scope at a random time after the grant, during the work or after it. */
  private inFork(): Effect.Effect<void> {
    const { caller } = this
    return Effect.flatMap(
      Effect.all([Scope.make(), Latch.make()]),
      ([scope, settled]) =>
        Effect.forkIn(Scope.provide(this.hold(settled), scope), scope).pipe(
          Effect.andThen(settled.await),
          Effect.andThen(caller.sleep(caller.profile.holdMillis)),
          Effect.andThen(this.tell("onClosing")),
          Effect.andThen(this.judged(Scope.close(scope, Exit.void)))
        )
    )
  }

  private judged(closed: Effect.Effect<void>): Effect.Effect<void> {
    return Effect.map(Effect.exit(closed), (exit) => {
      if (this.work === undefined) return
      this.caller.checkKept(this.work.lease)
      this.caller.world.judge.scopes.onClosed(this.work, exit)
    })
  }

  private tell(event: "onInterrupted" | "onOver" | "onClosing"): Effect.Effect<void> {
    return Effect.sync(() => this.work && this.caller.world.judge.scopes[event](this.work))
  }

  private pickRace(): Race | undefined {
    const { profile, world: { random } } = this.caller
    return profile.hasRaces && random.chance(0.6) ? random.pick(races) : undefined
  }

  /** A fork opens `settled` when its acquire has ended. */
  private hold(settled: Latch.Latch | undefined): Effect.Effect<void, never, Scope.Scope> {
    const { caller, caller: { engine, member: { process }, world }, request } = this
    const race = this.pickRace()
    const acquiring = Effect.flatMap(
      Effect.scope,
      (scope) =>
        process.library.acquireFor(scope, engine, request, (lease) => {
          caller.onGiven(lease)
          this.work = world.judge.scopes.onGrant(process, engine, lease, settled !== undefined, race !== undefined)
        })
    )
    return caller.acquire(request, race?.(acquiring) ?? acquiring, () => this.work?.lease).pipe(
      Effect.ensuring(Effect.sync(() => {
        if (this.work) world.judge.scopes.onAcquireOver(this.work)
        if (settled) Latch.openUnsafe(settled)
      })),
      Effect.matchCauseEffect({
        onFailure: (cause) => caller.onNotGiven(request, cause),
        onSuccess: (lease) => world.judge.closings.watch(process, engine, lease, this.body(lease))
      }),
      Effect.onInterrupt(() => this.tell("onInterrupted")),
      Effect.ensuring(this.tell("onOver"))
    )
  }

  /** Writes at random times. A failed check skips one write, and does not end the work. */
  private body(lease: LiveLease): Effect.Effect<void> {
    const { caller, caller: { engine, member: { process }, world: { judge, random } } } = this
    const fences = lease.state._tag === "Held" ? lease.state.fences : []
    const write = (checked: boolean) => Effect.sync(() => judge.onWrite(process, lease, fences, checked))
    // Nothing stops the holder of a lease that is left to expire.
    const step = lease.terms.renew && random.chance(0.7)
      ? write(false)
      : Effect.ignore(Effect.andThen(engine.remaining(lease), write(true)))
    const steps = Array.from({ length: 1 + random.index(5) }, () => caller.sleep(caller.profile.holdMillis / 3))
    return Effect.onInterrupt(
      Effect.forEach(steps, (pause) => Effect.andThen(pause, step), { discard: true }),
      () => Effect.andThen(this.tell("onInterrupted"), Effect.suspend(() => this.cleanUp(lease)))
    )
  }

  /** Work that still has its lease can take longer to stop than it is given. */
  private cleanUp(lease: LiveLease): Effect.Effect<void> {
    const { world } = this.caller
    if (lease.state._tag !== "Held" || world.random.chance(0.5)) return Effect.void
    const share = world.random.between(0, 1.5)
    if (lease.state.isOverdue) world.count(`overdue work that stops ${share < 1 ? "in time" : "too late"}`)
    return Effect.sleep(share * graceMillisOf(lease))
  }
}
