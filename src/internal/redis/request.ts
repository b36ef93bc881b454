/** A request of the stores for leases and flights. */
import type * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import type { Batch } from "./batch.js"
import type { Script, ScriptReply } from "./script.js"

/** What to send, and how to read the reply. It is reused when the request is resent. */
export interface Request<In, Reply extends ScriptReply, A> {
  /** The script that runs the request when it is not part of a batch. */
  readonly script: Script<In, Reply>
  /** Whether to wait for a connection that is known to be down. */
  readonly waitsForConnection: boolean
  /** R47 (no retry after a leave): a request that is no longer wanted is neither sent nor resent. */
  isWanted(): boolean
  /** Called each time the request is sent with its own script. */
  input(): In
  read(reply: Reply): Effect.Effect<A, BackendError>
  /** Absent if the request cannot be part of a batch. */
  readonly batchEncoding?: BatchEncoding<A> | undefined
}

/** How a request becomes part of a batch. */
export interface BatchEncoding<A> {
  /** Its Redis keys. Those of one lock or flight are in one slot. */
  readonly keys: ReadonlyArray<string>
  /** The number of its locks or flights. */
  readonly size: number
  /** Whether the request always takes Redis long, so that its batch must be small (R22, short scripts). */
  readonly isSlow?: boolean
  /**
   * Called each time the batch is sent. Adding to the batch is its last step, so that a defect leaves nothing there.
   */
  write(batch: Batch): void
  /** Reads the short answer of a request that has simply succeeded. `serverMicros` is the server's time. */
  readSuccess(serverMicros: number): Effect.Effect<A, BackendError>
}
