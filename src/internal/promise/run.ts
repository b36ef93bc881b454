/**
 * One run of a promise job. This file says when its signal is aborted, and when the calls inside it are cancelled (R84,
 * nested calls).
 *
 * A job that is only told to stop keeps its lock until it has ended, so its inner calls may finish. They are cancelled
 * when its key or id passes on although it may still run: at a loss of its lock, and at `maxRun`.
 */
import * as Effect from "effect/Effect"
import { LockLostError } from "../../DlockError.js"
import type * as Lock from "../../Lock.js"
import type { Enclosure } from "../api/reentrancy.js"
import type { PromiseJob } from "../api/singleton/runner.js"
import { isToldToStop } from "../lease/leaseMachine.js"
import { onAbort } from "./abortListeners.js"
import { abortOnRead, checkNow, checkOnRead, observeDependents } from "./checkedSignal.js"

type Stop = (reason: unknown) => void

/** What a run needs of its `PromiseCall`. */
interface Call {
  readonly inside: ReadonlyArray<Run>
  readonly isShielded: boolean
  readonly signal: AbortSignal | undefined
  readonly cancelled: { readonly reason: unknown } | undefined
}

type Kind = "lock" | "singleton" | "leader" | "cron" | "shared"

export class Run implements Enclosure, PromiseJob {
  bound: Enclosure["bound"]
  job: Enclosure["job"]
  /** The jobs around it, outermost first. A background job has none, and a shared job belongs to all of its callers. */
  readonly parents: ReadonlyArray<Run>
  /** With `abortJob: false`, its parents stop neither this job nor the calls inside it. */
  readonly isShielded: boolean
  hasSettled = false
  /** Whether its synchronous start is on the stack. */
  isStarting = false
  readonly #controller = new AbortController()
  #call: Call | undefined
  #innerCalls: Set<Stop> | undefined
  #unfollow: (() => void) | undefined

  /** `owner` is the `Calls` that it belongs to. */
  constructor(
    readonly owner: { readonly isClosed: boolean; readonly onJobEnd: () => void },
    private readonly kind: Kind,
    { bound, job }: Enclosure,
    call?: Call
  ) {
    this.bound = bound
    this.job = job
    this.#call = call
    this.isShielded = call?.isShielded ?? false
    this.parents = call === undefined || kind === "leader" ? [] : call.inside
    if (kind !== "shared") checkOnRead(this.signal, this)
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /** The first reason counts. */
  stop(reason: unknown): void {
    if (this.signal.reason !== undefined) return
    this.#controller.abort(reason)
    if (this.kind === "cron") observeDependents(this.signal, this)
  }

  revoke(reason: unknown): void {
    if (this.hasSettled) return
    // An abort listener can make further calls.
    const innerCalls = [...this.#innerCalls ?? []]
    this.stop(reason)
    for (const stop of innerCalls) stop(reason)
  }

  stopAtNextCheck(): void {
    abortOnRead(this.#controller, failedJobError)
  }

  /** For `abortJob: true`. */
  follow(signal: AbortSignal): void {
    if (signal.aborted) this.stop(signal.reason)
    else this.#unfollow = onAbort(signal, () => this.stop(signal.reason))
  }

  /** Does what the timers and the interruption that follows would do, for a job that gives them no turn. */
  check(): void {
    if (this.hasSettled) return
    // Looking at a lease or at a job's signal ends that lease if it has expired, which cancels this call.
    this.parents.forEach(lossOf)
    const call = this.#call
    if (call?.signal) checkNow(call.signal)
    const lost = lossOf(this)
    if (lost !== undefined && lost.reason !== "Released") this.stop(lost)
    else if (call?.cancelled) this.stop(call.cancelled.reason)
  }

  settle(): void {
    this.hasSettled = true
    this.#unfollow?.()
    // A timer of the job keeps this run, which must not keep the async context of the run that has scheduled it.
    this.bound =
      this.job =
      this.#call =
      this.#unfollow =
        undefined
    this.owner.onJobEnd()
  }

  /** A job that fails can leave steps running, as `Promise.all` does. A cron job's attempt gives those more time. */
  onFailure(): void {
    // The steps of a leader may only listen to their signal, as a consumer does, and would then never end.
    if (this.kind === "singleton" || this.kind === "leader") this.stop(failedJobError())
    else if (this.kind !== "cron") this.stopAtNextCheck()
  }

  /**
   * Calls back when its key or id passes on, and returns what removes the callback. A call that begins later is left
   * alone. It may be a refund, a retry, or an unrelated call that has inherited the async context from a socket.
   */
  addInnerCall(stop: Stop): () => void {
    const { bound } = this
    const innerCalls = (this.#innerCalls ??= new Set()).add(stop)
    const unwatch = bound === undefined || isToldToStop(bound.lease.state)
      ? undefined
      : bound.env.engine.watch(bound.lease, () => this.hasSettled || stop(lossOf(this)))
    return () => {
      innerCalls.delete(stop)
      unwatch?.()
    }
  }
}

const lossOf = ({ bound }: Run) => bound?.env.engine.lossOf(bound.lease)

/** Calls back when the key or id of a job around the call passes on. Returns what removes the callback. */
export const onOuterLoss = ({ inside, signal }: Call, stop: Stop): (() => void) | undefined => {
  if (inside.length === 0 && signal === undefined) return undefined
  const shield = inside.findLastIndex(({ isShielded }) => isShielded)
  const removals = inside.slice(Math.max(0, shield)).map((run) => run.addInnerCall(stop))
  // Code under a handle has no async context, so only the handle's signal shows that a call is made there.
  if (signal) removals.push(onAbort(signal, () => isLoss(signal.reason) && stop(signal.reason)))
  return () => removals.forEach((remove) => remove())
}

/** `handOver` aborts the signal of its handle too. */
const isLoss = (reason: unknown): boolean => reason instanceof LockLostError && reason.reason !== "Released"

/** Why the fiber that waits for a job was interrupted: its lock is lost, or else its call was cancelled. */
export const reasonToStop = (call: Call, lock: Lock.Lease): Effect.Effect<unknown> =>
  Effect.suspend(() =>
    Effect.match(lock.check, {
      // `close` cancels the call of a handle, and then ends its lease.
      onFailure: (lost) => lost.reason === "Released" && call.cancelled ? call.cancelled.reason : lost,
      onSuccess: () => call.cancelled?.reason
    })
  )

/** It can end up as an unhandled rejection. */
const failedJobError = (): DOMException =>
  new DOMException(
    "effect-dlock: the job that started this step has failed. If the step must finish, await it inside that job",
    "AbortError"
  )
