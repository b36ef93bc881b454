/** Runs the calls of `DlockPromise` on a layer: builds it, cancels calls, and closes it after the last one. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { BackendError } from "../../DlockError.js"
import * as Reentrancy from "../api/reentrancy.js"
import type { Dlock } from "../api/tag.js"
import { Thrown } from "../foreignErrors.js"
import { stacklessError } from "../port/errors.js"
import { onAbort } from "./abortListeners.js"
import type { Run } from "./jobs.js"
import { enclosingRuns } from "./jobs.js"

type Runtime = ManagedRuntime.ManagedRuntime<Dlock, unknown>

/** One call, from its start until its promise has settled. */
export interface Call {
  /** The jobs that it was made in. */
  readonly inside: ReadonlyArray<Run>
  /** Aborted when the call is cancelled, with the reason that it rejects with. */
  readonly cancelled: AbortSignal
  /** `Running`: a job has begun. `Committed`: the same, and neither a signal nor `close` cancels the call any more. */
  phase: "Waiting" | "Running" | "Committed"
  /** Cancels the call in any phase. */
  readonly abort: (reason: unknown) => void
  /** Makes the call resolve with this value even if `close` cancels it, unless its own signal already has. */
  readonly succeed: (value: unknown) => void
}

export interface CallOptions {
  readonly operation: string
  readonly signal?: AbortSignal | undefined
  /**
   * What `close` does to the call: lets it finish, cancels it unless a running job has made it, or cancels it in any
   * case.
   */
  readonly onClose: "finish" | "cancel" | "cancelAlways"
}

export class Calls {
  readonly #layer: Layer.Layer<Dlock, unknown>
  /** The calls and jobs that `close` waits for. */
  readonly #pending = new Set<Promise<unknown>>()
  readonly #closing = new AbortController()
  #runtime: Promise<Runtime> | undefined
  #closed: Promise<void> | undefined

  constructor(layer: Layer.Layer<Dlock, unknown>) {
    this.#layer = layer
  }

  run<A>(options: CallOptions, effectOf: (call: Call) => Effect.Effect<A, unknown, Dlock>): Promise<A> {
    const result = this.#run(options, effectOf)
    const onSettled = this.delayClose()
    result.then(onSettled, onSettled)
    // A new promise, so that Node reports a rejection that the caller does not handle.
    return result.then((value) => value)
  }

  /** Makes `close` wait until the returned function is called. */
  delayClose(): () => void {
    let resolve = () => {}
    const done = new Promise<void>((onDone) => resolve = onDone)
    this.#pending.add(done)
    return () => {
      this.#pending.delete(done)
      resolve()
    }
  }

  /** Suspends until `close` has been called. */
  readonly closing: Effect.Effect<void> = Edition.callback((resume) => {
    const { signal } = this.#closing
    return signal.aborted ? resume(Effect.void) : Effect.sync(onAbort(signal, () => resume(Effect.void)))
  })

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#isInOwnJob(enclosingRuns()) ? Promise.resolve() : this.#closed
  }

  async #run<A>(
    { onClose, operation, signal }: CallOptions,
    effectOf: (call: Call) => Effect.Effect<A, unknown, Dlock>
  ): Promise<A> {
    const controller = new AbortController()
    let success: { readonly value: unknown } | undefined
    const call: Call = {
      inside: enclosingRuns(),
      cancelled: controller.signal,
      phase: "Waiting",
      abort: (reason) => controller.abort(reason),
      succeed: (value) => signal?.aborted || (success = { value })
    }
    const effect = Reentrancy.inside(call.inside, effectOf(call))
    const cancel = (reason: unknown) => call.phase === "Committed" ? undefined : controller.abort(reason)

    const isPartOfJob = onClose !== "cancelAlways" && this.#isInOwnJob(call.inside)
    if (this.#closing.signal.aborted && !isPartOfJob) throw closed(operation, call)
    if (signal !== undefined) checkSignal(signal)
    const removeListeners = [
      signal && onAbort(signal, () => cancel(signal.reason)),
      onClose === "finish" || isPartOfJob
        ? undefined
        : onAbort(this.#closing.signal, () => cancel(closed(operation, call)))
    ]
    try {
      const runtime = await unlessAborted(this.#open(), call.cancelled)
      call.cancelled.throwIfAborted()
      const exit = await runtime.runPromiseExit(effect, { signal: call.cancelled })
      // SAFETY: that is the value of the job, which is also that of a call that is not committed.
      if (call.cancelled.aborted && success !== undefined) return success.value as A
      call.cancelled.throwIfAborted()
      return unwrap(exit)
    } finally {
      for (const remove of removeListeners) remove?.()
    }
  }

  /** A runtime remembers that its layer has failed, so the next call gets a new one. */
  #open(): Promise<Runtime> {
    const build = async () => {
      const runtime = ManagedRuntime.make(this.#layer)
      const built = await runtime.runPromiseExit(Effect.void)
      if (Exit.isFailure(built)) {
        this.#runtime = undefined
        await runtime.dispose()
      }
      unwrap(built)
      return runtime
    }
    return this.#runtime ??= build()
  }

  async #close(): Promise<void> {
    this.#closing.abort()
    // A running job can make further calls.
    while (this.#pending.size > 0) await Promise.all(this.#pending)
    const runtime = await this.#runtime?.catch(() => undefined)
    await runtime?.dispose()
  }

  #isInOwnJob(runs: ReadonlyArray<Run>): boolean {
    return runs.some(({ owner }) => owner === this)
  }
}

const closed = (operation: string, { phase }: Call): BackendError =>
  new BackendError({
    operation,
    reason: "Unreachable",
    outcome: phase === "Waiting" ? "NotApplied" : "Unknown",
    cause: stacklessError("the locks are closed, because `close` was called")
  })

const checkSignal = (signal: AbortSignal): void => {
  if (typeof signal?.addEventListener !== "function") {
    throw new TypeError("effect-dlock: option `signal` must be an AbortSignal, such as `controller.signal`")
  }
  // A polyfill may have no `reason`, and a new signal then has the usual one.
  if (signal.aborted) throw AbortSignal.abort(signal.reason).reason
}

const unlessAborted = <A>(promise: Promise<A>, signal: AbortSignal): Promise<A> =>
  new Promise((resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason))
    promise.then(resolve, reject)
  })

/** Returns the value, or throws the first error. The loss of a lock comes before the exception of its job. */
export const unwrap = <A>(exit: Exit.Exit<A, unknown>): A => {
  if (Exit.isSuccess(exit)) return exit.value
  const [error = Cause.squash(exit.cause)] = Edition.errorsIn(exit.cause)
  throw error instanceof Thrown ? error.error : error
}
