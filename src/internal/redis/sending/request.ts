/** What the stores for leases and flights give to the sender (sender.ts). */
import * as Effect from "effect/Effect"
import { BackendError } from "../../../DlockError.js"
import * as Errors from "../../port/errors.js"
import type { CallOptions } from "../connection/call.js"
import { isWanted } from "../connection/call.js"
import { refusedItem } from "../connection/classify.js"
import type { Failure } from "../connection/classify.js"
import type { Script } from "../lua/script.js"
import type { BatchKind, Terms } from "./batch.js"

/** A script to run, its input, and what its answer means. */
export interface Request<In = unknown, Answer = unknown, A = unknown> extends CallOptions {
  readonly script: Script<In, readonly [serverMillis: number, answer: Answer]>
  /** Whether the input has a time by the server's clock, so that the sender must learn that clock first. */
  readonly needsServerTime?: boolean
  /** Whether it begins the work of a caller, so that it waits while the server is overloaded (R76, backpressure). */
  readonly isNewWork?: boolean
  onQueued?(): void
  /** The length of a long payload, whose upload makes commands late although the server is idle. Defaults to 0. */
  readonly uploadLength?: number
  /** Called each time the request is sent. The server's clock then shows `serverMillis` at most. */
  input(serverMillis: number): In
  /** Called as the reply arrives, even if the caller was interrupted. */
  read(answer: Answer, serverMillis: number): Effect.Effect<A, BackendError>
  onFailure?(failure: Failure): void
}

/** A request that can share a command with others (R51, batching). */
export interface BatchRequest<In = unknown, Answer = unknown, A = unknown> extends Request<In, Answer, A> {
  /** `undefined` if this one does not fit the format of a batch. */
  readonly batch: BatchKind | undefined
  readonly token: string
  /** The Redis keys of each of its locks or flights. Those of one are in one slot. */
  readonly keys: ReadonlyArray<ReadonlyArray<string>>
  /** Whether it always takes Redis long, so that its batch must be small (R22, short scripts). */
  readonly isSlow?: boolean
  /** The part of the input that a batch carries beside the keys and the token. */
  terms(input: In): Terms
  /** The answer that a batch shortens to `succeeded`, if there is one. `serverMicros` is the server's time. */
  success?(serverMicros: number): Answer
}

/** A request, and the caller that waits for its result. */
export class PendingRequest<R extends Request = Request> {
  /** Whether a copy may have run unnoticed. The refusal of a later copy says nothing about that one. */
  private mayHaveRun = false

  constructor(readonly request: R, private readonly caller: Caller) {}

  isWanted(): boolean {
    return isWanted(this.request)
  }

  onReplyLost(): void {
    this.mayHaveRun = true
  }

  /** This runs in the driver's callback, where an exception would leave other callers without their answers. */
  answer(answer: unknown, serverMillis: number): void {
    let result: Effect.Effect<unknown, BackendError>
    try {
      result = this.request.read(answer, serverMillis)
    } catch (defect) {
      result = Effect.die(defect)
    }
    this.caller.resume(this.mayHaveRun ? Effect.mapError(result, Errors.mayHaveRun) : result)
  }

  fail(ofLastCopy: Failure): void {
    const failure: Failure = this.mayHaveRun ? { ...ofLastCopy, outcome: "Unknown" } : ofLastCopy
    this.request.onFailure?.(failure)
    this.caller.resume(Effect.fail(new BackendError({ operation: this.request.script.name, ...failure })))
  }

  die(defect: unknown): void {
    this.caller.resume(Effect.die(defect))
  }
}

interface Caller {
  /** Gets what `read` has returned, or a failure. It must not throw. */
  resume(result: Effect.Effect<unknown, BackendError>): void
}

/** The error for an item that a script has refused, while it went on with the others. */
export const refusal = (script: Script<never, unknown>, message: string): BackendError =>
  new BackendError({ operation: script.name, ...refusedItem(script, message) })

/** A request was late twice, although the process had learned the server's time in between (R3, late requests). */
export const tooLate = (operation: string): BackendError =>
  new BackendError({
    operation,
    reason: "Timeout",
    outcome: "NotApplied",
    cause: Errors.stacklessError("the server's clock is ahead of what it showed before")
  })
