/** Classifies the errors of connections, commands and replies, and explains them without revealing secrets. */
import * as Duration from "effect/Duration"
import { BackendError } from "../../../DlockError.js"
import { givenUp as givenUpCause, stacklessError } from "../../port/errors.js"
import type { Client } from "../driver/driver.js"
import { addressOf } from "../driver/driver.js"

export type Failure = Pick<BackendError, "reason" | "outcome" | "cause">

/** The codes of temporary refusals. The server sends them before it has changed anything. */
const passing = new Set([
  ...["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM", "READONLY"],
  ...["TRYAGAIN", "UNBLOCKED"]
])

/** The codes of a server that is not a primary, or not yet. It has not run the command, and will not (R40). */
const notPrimary = new Set(["CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY", "UNBLOCKED"])

/** Temporary refusals without a code. `SCRIPT KILL` cannot stop a script that has written. */
const passingWords = /^ERR max number of clients|\bScript killed by user\b/

/**
 * Returns the code of a refusal, also of one inside a script. There, Redis 6 puts the position in the script first.
 * Some errors of this library's own scripts begin with ERR.
 */
const codeOf = (message: string): string =>
  /^(?:ERR )?(?:Error running script \([^)]*\): )?(?:@?user_script: ?\d+: )*-?([A-Z]+) /.exec(message)?.[1] ?? ""

/** Replaces messages of Redis with clearer ones, by code. */
const better: Readonly<Record<string, string>> = {
  NOAUTH:
    "NOAUTH: the server requires a password. Set it in the url, redis://user:password@host, or in the option `password`",
  MOVED: "MOVED: the server belongs to a cluster. Use RedisLayer.layerCluster",
  WRONGPASS: "WRONGPASS: the user or the password is wrong"
}

/** Explains what to do if a service does not have one of these commands. */
const missing: Readonly<Record<string, string>> = {
  info: "the server does not have the command INFO. Set the ioredis option `enableReadyCheck` to false",
  wait: "the server does not have the command WAIT, which the option `replicas` needs"
}

const missingCommand = /^ERR (?:unknown command|command is not available)\W+(\w+)/i

/**
 * Returns the error of the server. A client of a cluster wraps it in an error that says only that the client gave up.
 */
const heard = (error: unknown): unknown =>
  error instanceof Error && "lastNodeError" in error ? error.lastNodeError ?? error : error

const gaveUp = /^Too many Cluster redirections\. Last error: (?:\w+: )?/

/** If a host has several addresses, Node reports one error for each, inside an error without a message. */
const messageOf = (error: unknown): string => {
  if (!(error instanceof Error)) return String(error)
  if (error.message !== "") return error.message
  if (error instanceof AggregateError && error.errors.length > 0) return error.errors.map(messageOf).join(", ")
  return "code" in error ? String(error.code) : error.name
}

/**
 * Returns only the text of the driver's error, because its property `command` contains the arguments, and so tokens and
 * passwords. Redis repeats the arguments of an unknown command in its text, so they are removed there too.
 */
const wordsOf = (given: unknown): string =>
  messageOf(heard(given)).replace(gaveUp, "").replace(/,? with args beginning with:.*$/s, "").replace(/\.\s*$/, "")

const betterThan = (words: string): string | undefined =>
  words.includes("cluster support disabled")
    ? "the server does not belong to a cluster. Use RedisLayer.layer"
    : words.startsWith("Reached the max retries per request limit")
    ? "the connection was lost before Redis answered"
    : better[codeOf(words)] ?? missing[missingCommand.exec(words)?.[1]?.toLowerCase() ?? ""]

/** The driver's error after it has asked all sentinels without success. */
const sentinelsAsked = /^All sentinels are unreachable(?:.* Last error: (.*))?/s

/** Whether the driver does not know an address to connect to. */
export const hasNoAddress = (error: Error): boolean => sentinelsAsked.test(error.message)

/** Explains an error, or returns the driver's text if there is no better one. */
export const explained = (error: unknown): string => {
  const words = wordsOf(error)
  const [inVain, why] = sentinelsAsked.exec(words) ?? []
  if (inVain === undefined) return betterThan(words) ?? words
  if (why === undefined) return "no sentinel returned its address"
  if (/No such master/.test(why)) return "the sentinels do not know a primary of that name. Check the option `name`"
  return /^(NOAUTH|WRONGPASS)/.test(why)
    ? `the sentinels require another password: ${why}. Check the option \`sentinelPassword\``
    : `no sentinel returned its address: ${why}. Check the option \`sentinels\``
}

/** Creates the cause of a failure. If its text is not the driver's, the driver's text becomes its own cause. */
const because = (words: string, error?: unknown): Error => {
  if (error === undefined || words === wordsOf(error)) return stacklessError(words)
  return stacklessError(words, stacklessError(wordsOf(error)))
}

/** Whether the error comes from the server, and not from the driver. */
export const isRefusal = (given: unknown): boolean => {
  const error = heard(given)
  return error instanceof Error && (error.name === "ReplyError" || codeOf(wordsOf(error)) !== "")
}

/** Whether the error shows that the server is not a primary. */
export const isNoPrimary = (error: unknown): boolean => notPrimary.has(codeOf(wordsOf(error)))

/** Whether the server runs a script only if all of its keys are in one slot. */
export const needsOneSlot = ({ cause }: Pick<Failure, "cause">): boolean =>
  cause instanceof Error && codeOf(cause.message) === "CROSSSLOT"

/** Whether the driver rejected the command without sending it, because it has no queue for offline commands. */
export const isUnsent = (error: unknown): boolean =>
  /^(Stream isn't writeable|Cluster isn't ready)/.test(wordsOf(error))

/** The errors of node-redis for a command that it did not send. */
const neverSent = /^(The client is (closed|offline)|The queue is full)$/

/**
 * Classifies the error of a command. Redis refuses a command before a script writes anything (R8), unless an ACL
 * forbids a command inside the script. `locate` rewrites the text of a script's error for the caller.
 */
export const classify = (error: unknown, locate = (words: string): string => words): Failure => {
  const words = wordsOf(error)
  const located = locate(words)
  const cause = because(betterThan(words) ?? located, located)
  if (!isRefusal(error)) {
    const reason = words === "Command timed out" ? "Timeout" : "Unreachable"
    return { reason, outcome: neverSent.test(words) ? "NotApplied" : "Unknown", cause }
  }
  const code = codeOf(words)
  // The driver has sent the command several times, and only the last answer is known.
  if (error instanceof Error && gaveUp.test(error.message)) return { reason: "Unreachable", outcome: "Unknown", cause }
  if (passing.has(code) || passingWords.test(words)) return { reason: "RefusedForNow", outcome: "NotApplied", cause }
  const halfDone = /script/i.test(words) && code !== "WRONGTYPE"
  return { reason: "Refused", outcome: halfDone ? "Unknown" : "NotApplied", cause }
}

const unreachable = (words: string, error?: unknown): Failure & { readonly cause: Error } => ({
  reason: "Unreachable",
  outcome: "NotApplied",
  cause: because(words, error)
})

const after = (error: Error | undefined): string => error === undefined ? "" : `: ${explained(error)}`

const tlsHint = ({ options }: Client): string =>
  options.tls ? ". The connection uses TLS (rediss://). Check that the port supports it" : ""

/** These look the same to a client. A full Redis says why it closes, but the reset usually overtakes its words. */
const whoCloses = ({ options }: Client): string =>
  `Possible causes: a proxy that cannot reach Redis, ${options.tls ? "" : "a port that requires TLS (rediss://), "}` +
  "or a server at its max number of clients"

/** An attempt to connect failed. */
export const cannotConnect = (client: Client, error: Error | undefined, wasConnected: boolean): Failure => {
  const address = addressOf(client)
  if (isRefusal(error)) {
    const { reason } = classify(error)
    return { reason, outcome: "NotApplied", cause: because(`on connecting to ${address}, ${explained(error)}`, error) }
  }
  return unreachable(
    wasConnected
      ? `the connection to Redis at ${address} was closed before it was ready${after(error)}. ${whoCloses(client)}`
      : `cannot connect to Redis at ${address}${after(error)}${tlsHint(client)}`,
    error
  )
}

/** An attempt to connect has not succeeded in time. */
export const notReady = (client: Client, waited: Duration.Duration): Failure => {
  const [address, within] = [addressOf(client), `within ${Duration.format(waited)}`]
  return unreachable(
    client.status === "connect"
      ? `Redis at ${address} accepts connections but was not ready ${within}. It is loading its data, or frozen`
      : `cannot connect to Redis at ${address} ${within}${tlsHint(client)}`
  )
}

/** A working connection was closed. */
export const lost = (client: Client, error: Error | undefined): Failure =>
  unreachable(`lost the connection to Redis at ${addressOf(client)}${after(error)}`, error)

/** The driver does not connect again. */
export const ended = (client: Client): Failure =>
  unreachable(
    client.hint === undefined
      ? `the client of Redis at ${addressOf(client)} has been closed`
      : `the client of Redis at ${addressOf(client)} is not connected. ${client.hint}`
  )

export const givenUp: Failure = { reason: "Unreachable", outcome: "NotApplied", cause: givenUpCause }

export const layerClosed: Failure = unreachable("the Dlock layer is closed")

/** The cluster has just lost a server, or has slots without one. */
export const unserved = unreachable("no server of the cluster currently has the slot of the key")

/** Replaces the last refusal when the time is up, because no server had the slot. */
export const neverThere = (error: BackendError): BackendError =>
  error.reason === "Refused" ? new BackendError({ operation: error.operation, ...unserved }) : error

/** Whether the slot of a key is moving, or has moved. */
export const isRedirection = ({ cause }: Failure): boolean =>
  cause instanceof Error && /^(?:MOVED|ASK|TRYAGAIN)\b/.test(cause.message)

const notServing = /^(?:on connecting to \S+, )?(?:CLUSTERDOWN|READONLY|LOADING|MASTERDOWN|Connection is closed)\b/

/** Whether another server of the cluster may accept the command, or the same server soon. */
export const isElsewhere = (failure: Failure): boolean => {
  const { cause } = failure
  if (cause === unserved.cause || cause === layerClosed.cause) return true
  return isRedirection(failure) || (cause instanceof Error && notServing.test(cause.message))
}

/**
 * Whether Redis may have refused a shared call because of one request, such as one for a key that the ACL forbids. It
 * checks all keys before it runs the script.
 */
export const mayBeForOneKey = (failure: Failure): boolean =>
  failure.reason === "Refused" && failure.outcome === "NotApplied" && !isElsewhere(failure)

export const timedOut = (client: Client, commandTimeout: Duration.Duration): Failure => ({
  reason: "Timeout",
  outcome: "Unknown",
  cause: stacklessError(
    `Redis at ${addressOf(client)} did not answer within \`commandTimeout\` (${Duration.format(commandTimeout)})`
  )
})

/** The server refused `SELECT`. The driver would continue in database 0. */
export const cannotSelect = (database: number, { cause, reason }: Failure): Failure => ({
  reason,
  outcome: "NotApplied",
  cause: because(`cannot use database ${database}: ${wordsOf(cause)}. Grant \`select\`, or use another database`, cause)
})

/** Other code uses the client too, and has changed its database. */
export const elsewhere = (database: number, present: number): Failure => ({
  reason: "RefusedForNow",
  outcome: "NotApplied",
  cause: stacklessError(
    `other code has switched the client from database ${database} to ${present}. Give the library its own client: ` +
      "client.duplicate()"
  )
})

/** A script published a message, and no subscriber received it. */
export const unheard = {
  reason: "RefusedForNow",
  outcome: "NotApplied",
  cause: stacklessError(
    "messages of scripts do not reach the subscriber connection, which leads to another server or through a proxy"
  )
} as const

/** The reply does not fit the command. The error does not quote the reply, because it may contain a secret. */
export const unreadable = (command: string, reply: unknown): Failure =>
  reply === "QUEUED"
    ? {
      reason: "RefusedForNow",
      outcome: "Unknown",
      cause: stacklessError(
        "other code has a transaction open on the client (client.multi({ pipeline: false })), so the reply was QUEUED. " +
          "Give the library its own client: client.duplicate()"
      )
    }
    : {
      reason: "Refused",
      outcome: "Unknown",
      cause: stacklessError(
        `the reply to ${command} was ${shapeOf(reply)}. Check for a reply transformer or a proxy that changes replies`
      )
    }

const shapeOf = (reply: unknown): string => {
  if (typeof reply === "string") return `a string of ${reply.length} characters`
  if (Array.isArray(reply)) return `a list of ${reply.length}`
  return reply === null ? "null" : `of type ${typeof reply}`
}
