/** Decides what an error of Redis or of a driver means: whether the command has run, and whether a retry can help. */
import { BackendError } from "../../../DlockError.js"
import { OutOfMemory, stacklessError } from "../../port/errors.js"
import {
  causeOf,
  clearerMessage,
  codeOf,
  lacksCluster,
  safeMessageOf,
  scriptLineOf,
  sentinelsUnreachable,
  serverWordsOf,
  tooManyRedirections,
  unwrap
} from "./errorText.js"

export type Failure = Pick<BackendError, "reason" | "outcome" | "cause">

/** The codes of transient errors. The server sends them before it has changed anything. */
const transientCodes = new Set([
  ...["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM", "READONLY"],
  ...["TRYAGAIN", "UNBLOCKED"]
])

/**
 * The codes of a server that is not a primary, or not yet. It has not run the command, and will not (R40, primaries
 * only).
 */
const notPrimary = new Set(["CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY", "UNBLOCKED"])

/** Transient errors without a code. `SCRIPT KILL` cannot stop a script that has written. */
const transientMessages = /^(?:max number of clients|Script killed by user)\b/

/** Whether the server has refused a command because it does not belong to any cluster. */
export const isNoCluster = (error: unknown): error is Error =>
  error instanceof Error && lacksCluster(safeMessageOf(error))

/** Whether the driver does not know an address to connect to. */
export const hasNoAddress = (error: Error): boolean => sentinelsUnreachable.test(error.message)

/** Whether the error comes from the server, and not from the driver. */
export const isRefusal = (given: unknown): boolean => {
  const error = unwrap(given)
  return error instanceof Error && (error.name === "ReplyError" || codeOf(safeMessageOf(error)) !== "")
}

/** Whether the error shows that the server is not a primary. */
export const isNoPrimary = (error: unknown): boolean => notPrimary.has(codeOf(safeMessageOf(error)))

export const isWrongPassword = (error: unknown): boolean => codeOf(safeMessageOf(error)) === "WRONGPASS"

/** Whether the server refuses nearly all commands until it has loaded its data, or finished a script. */
export const isOccupied = (error: unknown): error is Error =>
  error instanceof Error && ["LOADING", "BUSY"].includes(codeOf(safeMessageOf(error)))

/** Whether the server runs a script only if all of its keys are in one slot. */
export const needsOneSlot = ({ cause }: Pick<Failure, "cause">): boolean =>
  cause instanceof Error && codeOf(cause.message) === "CROSSSLOT"

/** Whether the ACL forbids the command or one of its keys. */
export const isForbidden = (error: unknown): boolean => codeOf(safeMessageOf(error)) === "NOPERM"

/** Whether the connection is not logged in, or not as a user that may do this. */
export const isDenied = (error: unknown): boolean => ["NOAUTH", "NOPERM"].includes(codeOf(safeMessageOf(error)))

/** Whether a server of a cluster does not serve the slot of the command's key at the moment. */
export const isSlotNotServed = (error: unknown): boolean =>
  ["MOVED", "ASK", "CLUSTERDOWN"].includes(codeOf(safeMessageOf(error)))

/** Whether the driver rejected the command without sending it, because it has no queue for offline commands. */
export const isUnsent = (error: unknown): boolean =>
  /^(Stream isn't writeable|Cluster isn't ready)/.test(safeMessageOf(error))

/** The errors of node-redis for a command that it did not send. */
const neverSent = /^(The client is (closed|offline)|The queue is full)$/

/** Where scripts call `TIME`. Most refusals inside a script do not name the command, but only its position. */
const placeOfTime = "server.lua:7"

const needsTime = "The server refuses the command TIME in scripts. Grant `time`, or use a server that allows it"

/**
 * Classifies the error of a command. Redis refuses a command before a script writes anything (R8, failure isolation),
 * unless an ACL forbids a command inside the script. `locate` rewrites the text of a script's error for the caller.
 */
export const classify = (error: unknown, locate = (message: string): string => message): Failure => {
  const message = safeMessageOf(error)
  const located = locate(message)
  const cause = causeOf(clearerMessage(message) ?? located, located)
  if (!isRefusal(error)) {
    const reason = message === "Command timed out" ? "Timeout" : "Unreachable"
    return { reason, outcome: neverSent.test(message) ? "NotApplied" : "Unknown", cause }
  }
  const code = codeOf(message)
  // The driver has sent the command several times, and only the last answer is known.
  if (error instanceof Error && tooManyRedirections.test(error.message)) {
    return { reason: "Unreachable", outcome: "Unknown", cause }
  }
  if (transientCodes.has(code) || transientMessages.test(serverWordsOf(message))) {
    return { reason: "RefusedForNow", outcome: "NotApplied", cause: code === "OOM" ? new OutOfMemory(cause) : cause }
  }
  const line = scriptLineOf(error)
  if (line !== undefined && locate(`user_script:${line}`) === placeOfTime) {
    return { reason: "Refused", outcome: "Unknown", cause: causeOf(`${located}. ${needsTime}`) }
  }
  // An error that a script has caught has no position.
  const isInScript = line !== undefined || message.startsWith("ERR Error running script") ||
    /script/i.test(serverWordsOf(message))
  const halfDone = isInScript && code !== "WRONGTYPE"
  return { reason: "Refused", outcome: halfDone ? "Unknown" : "NotApplied", cause }
}

/** The failure for an error that a script has caught. It is the same as if the whole command had failed. */
export const refusedItem = ({ locate }: { readonly locate: (message: string) => string }, message: string): Failure =>
  classify(Object.assign(stacklessError(message), { name: "ReplyError" }), locate)

export const unreachable = (message: string, error?: unknown): Failure & { readonly cause: Error } => ({
  reason: "Unreachable",
  outcome: "NotApplied",
  cause: causeOf(message, error)
})

/** The cluster has just lost a server, or has slots without one. */
export const slotUnassigned = unreachable("no cluster node currently serves the key's slot")

/** Replaces the last error of a command that has not found the owner of its slot, because a redirection would mislead. */
export const asSlotUnassigned = (error: BackendError): BackendError =>
  error.reason === "Refused"
    ? new BackendError({ operation: error.operation, ...slotUnassigned })
    : error

/**
 * The old server of a moving slot refuses every key that it lacks, even one that the script has just emptied. Valkey 9.1
 * does not mention the script, and Redis 8.8 has other words for a command with several keys, up to the quoted name.
 */
const stoppedByMove = /attempted to access a non local key|Unable to execute command $/i

/** Whether the slot of a key is moving, or has moved. */
export const isRedirection = ({ cause }: Failure): boolean =>
  cause instanceof Error &&
  (/^(?:MOVED|ASK|TRYAGAIN)\b/.test(cause.message) || stoppedByMove.test(serverWordsOf(cause.message)))

const notServing = /^(?:on connecting to \S+, )?(?:CLUSTERDOWN|READONLY|LOADING|MASTERDOWN|Connection is closed)\b/

/** Whether another server of the cluster may accept the command, or the same server soon. */
export const isRetryableInCluster = (failure: Failure): boolean => {
  const { cause } = failure
  if (cause === slotUnassigned.cause) return true
  return isRedirection(failure) || (cause instanceof Error && notServing.test(cause.message))
}

/**
 * Whether Redis may have refused a batch because of one request, such as one for a key that the ACL forbids. It checks
 * all keys before it runs the script.
 */
export const mayBeForOneKey = (failure: Failure): boolean =>
  failure.reason === "Refused" && failure.outcome === "NotApplied" && !isRetryableInCluster(failure)
