/**
 * Checks work that holds a lock for a scope and uses no `guard` (G115, R83, R85). Its writes are judged like those of
 * guarded work. Part of the judge.
 */
import * as Cause from "effect/Cause"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { LockLostError } from "../../src/DlockError.js"
import type { Engine } from "../../src/internal/lease/leaseEngine.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import { endOf } from "./holdLimits.js"
import type { Process } from "./process.js"
import type { World } from "./world.js"

/** Times are by the process's clock. */
export interface ScopedWork {
  readonly process: Process
  readonly engine: Engine
  readonly lease: LiveLease
  /** It runs in a fork, and another fiber closes its scope. */
  readonly isForked: boolean
  /** The fiber that has acquired it has won a race, and the work runs in the caller of that race. */
  readonly isRaced: boolean
  /** Until the caller of that race resumes, there is no work to stop. On Effect 3 that takes further steps. */
  isInRace: boolean
  phase: "running" | "stopping" | "over"
  /** A loss or a request to stop has come before the closing of its scope, and the scope must tell of it. */
  mustFail: boolean
  /** When the lease would end without another renewal. */
  endsAt: number
  /** When its scope began to close. */
  closingAt: number
}

/** A lease without renewal is meant to expire. */
const isLost = ({ state, terms }: LiveLease): boolean =>
  state._tag === "Ended" && state.reason !== "Released" &&
  (terms.renew || state.reason !== "Expired" || state.isClosed === true)

const mustStop = (lease: LiveLease): boolean =>
  lease.state._tag === "Held" ? lease.state.isStopRequested : isLost(lease)

export class ScopeJudge {
  private readonly open = new Set<ScopedWork>()

  constructor(private readonly world: World) {}

  onGrant(process: Process, engine: Engine, lease: LiveLease, isForked: boolean, isRaced = false): ScopedWork {
    const times = { endsAt: -Infinity, closingAt: Infinity }
    const shape = { isForked, isRaced, isInRace: isRaced }
    const work: ScopedWork = { process, engine, lease, phase: "running", mustFail: false, ...shape, ...times }
    this.open.add(work)
    this.world.count(isForked ? "unguarded holds in a fork" : "unguarded holds")
    if (isRaced) this.world.count("unguarded holds after a race")
    return work
  }

  onAcquireOver(work: ScopedWork): void {
    work.isInRace = false
  }

  onInterrupted(work: ScopedWork): void {
    if (work.phase !== "running") return
    const { isForked, lease, process } = work
    work.phase = "stopping"
    this.checkKept(work)
    this.world.log(process.name, () => `is interrupted under ${lease.token}`)
    if (work.closingAt < Infinity) return this.world.count("unguarded work stopped by its scope")
    if (!mustStop(lease)) return this.world.violate("R83: only a loss or its scope stops a holder", lease.token)
    work.mustFail = true
    const { state } = lease
    const cause = state._tag !== "Held" ? "a loss" : state.isOverdue ? "maxHold" : "a request"
    this.world.count(`unguarded work${isForked ? " in a fork" : ""} stopped by ${cause}`)
    if (work.isRaced) this.world.count(`unguarded work after a race stopped by ${cause}`)
  }

  onOver(work: ScopedWork): void {
    work.phase = "over"
  }

  onClosing(work: ScopedWork): void {
    work.closingAt = work.process.now()
    this.world.log(work.process.name, () => `begins to close the scope of ${work.lease.token}`)
    this.world.judge.closings.onScopeClosing(work.lease)
    work.mustFail ||= isLost(work.lease)
    // A scope that closes after its layer fails only in the fiber that the layer has stopped.
    if (work.engine.closed && (work.isForked || work.phase === "running")) work.mustFail = false
  }

  onClosed(work: ScopedWork, exit: Exit.Exit<unknown, unknown>): void {
    const { lease: { state, token }, process } = work
    this.open.delete(work)
    const error = Exit.isFailure(exit) ? Option.getOrUndefined(Cause.findErrorOption(exit.cause)) : undefined
    const told = error instanceof LockLostError ? "LockLostError" : Exit.isSuccess(exit) ? "success" : "another failure"
    this.world.log(process.name, () => `closes the scope of ${token} with ${told}`)
    this.world.count(`unguarded scopes closed with ${told}`)
    if (told === "another failure" || (work.mustFail && told === "success")) {
      this.world.violate("G115: the scope of a lost lock fails with LockLostError", `${token}: ${told}`)
    }
    if (state._tag !== "Ended") this.world.violate("R83: a lease ends with its scope", token)
  }

  afterStep(): void {
    for (const work of this.open) {
      const { isForked, lease, lease: { state, token }, phase, process } = work
      if (process.state !== "running") continue
      if (state._tag === "Held") work.endsAt = endOf(lease, state)
      const isWorking = phase === "running" && !work.isInRace
      if (isWorking && mustStop(lease)) this.world.violate("G115: work under a lost scoped lock stops", token)
      if (phase !== "over") this.checkKept(work)
      else if (!isForked && state._tag === "Held") this.world.violate("R83, R85: a lease ends with its work", token)
    }
  }

  /** Work that has not ended keeps its key, unless it has used up its time to stop. */
  private checkKept({ closingAt, endsAt, lease: { state, terms, token }, process }: ScopedWork): void {
    // A timer counts whole milliseconds.
    if (state._tag !== "Ended" || process.now() >= Math.min(endsAt, closingAt + terms.ttlMillis) - 1) return
    if (state.reason === "Released") this.world.violate("R83: a closing scope releases after its holder", token)
    if (state.reason === "MaxHold") this.world.violate("R85: an overdue holder has time to stop", token)
  }
}
