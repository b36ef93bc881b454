/** The failures that the library detects itself, each with its likely cause and remedy. */
import * as Duration from "effect/Duration"
import * as Exit from "effect/Exit"
import { givenUp as givenUpCause, stacklessError } from "../../port/errors.js"
import type { Client } from "../driver/driver.js"
import { addressOf } from "../driver/driver.js"
import type { Failure } from "./classify.js"
import { classify, isRefusal, slotUnassigned, unreachable } from "./classify.js"
import { causeOf, explain, noSentinel, safeMessageOf } from "./errorText.js"

const detailOf = (error: Error | undefined): string => error === undefined ? "" : `: ${explain(error)}`

/** The remedies for a certificate that Node has rejected, by the code of its error. */
const certificateHints: ReadonlyArray<readonly [code: RegExp, hint: string]> = [
  [
    /^ERR_TLS_CERT_ALTNAME_INVALID$/,
    "Add a name from the certificate to the URL as `?servername=`, or set `tls.servername`"
  ],
  [
    /SELF_SIGNED|^UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)/,
    "Trust the certificate's authority with NODE_EXTRA_CA_CERTS or `tls.ca`"
  ],
  [/^CERT_/, "Check the server's certificate, and this machine's clock"]
]

/** A sentence to append, with the remedy for a rejected certificate. It is empty for other errors. */
export const certificateHint = ({ options }: Client, error: unknown): string => {
  const code = String(Object(error).code)
  const [, hint] = certificateHints.find(([pattern]) => pattern.test(code)) ?? []
  if (hint !== undefined) return `. ${hint}`
  // The driver does not say that it has rejected a sentinel's certificate.
  return options.tls && explain(error).startsWith(noSentinel)
    ? ". If the sentinels use TLS, check `sentinelTLS`, because they ignore the `ca` and `servername` in `tls`"
    : ""
}

/** The errors of an attempt that has ended before TLS began. The driver's own timeout also covers the TLS handshake. */
const beforeTls = /\b(?:getaddrinfo|connect) E(?!TIMEDOUT)/

const tlsHint = (client: Client, error?: Error): string =>
  (error && certificateHint(client, error)) ||
  (client.options.tls && !beforeTls.test(detailOf(error))
    ? ". The connection uses TLS (rediss://). Check that the port supports it"
    : "")

/**
 * These causes look the same to a client. At `maxclients` Redis sends an error first, but the reset usually overtakes
 * it.
 */
const closeHint = ({ options }: Client): string =>
  `Possible causes: a proxy that cannot reach Redis, ${options.tls ? "" : "a port that requires TLS (rediss://), "}` +
  "or a server at its max number of clients"

/** An attempt to connect failed. */
export const cannotConnect = (client: Client, error: Error | undefined, wasConnected: boolean): Failure => {
  const address = addressOf(client)
  if (isRefusal(error)) {
    const { reason } = classify(error)
    return { reason, outcome: "NotApplied", cause: causeOf(`on connecting to ${address}, ${explain(error)}`, error) }
  }
  return unreachable(
    wasConnected
      ? `the connection to Redis at ${address} was closed before it was ready${detailOf(error)}. ${closeHint(client)}`
      : `cannot connect to Redis at ${address}${detailOf(error)}${tlsHint(client, error)}`,
    error
  )
}

/** Redis closes a client that exceeds these limits without a word. */
export const closedBehindReplies = (client: Client, error?: Error): Failure & { readonly cause: Error } =>
  unreachable(
    `connections to Redis at ${addressOf(client)} keep closing before results have arrived${
      detailOf(error)
    }. If those ` +
      "are large, raise the server's `maxmemory-clients` and `client-output-buffer-limit`, or request fewer at once",
    error
  )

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
  unreachable(`lost the connection to Redis at ${addressOf(client)}${detailOf(error)}`, error)

/** A sentinel answers `INFO` and `PING`, and knows none of the commands for locks. */
export const atSentinel: Failure = {
  reason: "Refused",
  outcome: "NotApplied",
  cause: stacklessError("The server is a sentinel. Use a url like redis+sentinel://host:port/name")
}

/** The driver does not connect again. */
export const ended = (client: Client): Failure =>
  unreachable(
    client.hint === undefined
      ? `the client for Redis at ${addressOf(client)} has been closed`
      : `the client for Redis at ${addressOf(client)} is not connected. ${client.hint}`
  )

export const givenUp: Failure = { reason: "Unreachable", outcome: "NotApplied", cause: givenUpCause }

export const layerClosed: Failure = unreachable("the Dlock layer is closed")

/** Closes the scope of a server that has lost its slots, so that its commands do not blame a closed layer. */
export const serverLeft: Exit.Exit<unknown, unknown> = Exit.fail(slotUnassigned)

/** Why the commands of a link fail when its scope has closed with this exit. */
export const ofClosing = (exit: Exit.Exit<unknown, unknown>): Failure =>
  exit === serverLeft ? slotUnassigned : layerClosed

export const timedOut = (client: Client, commandTimeout: Duration.Duration): Failure => ({
  reason: "Timeout",
  outcome: "Unknown",
  cause: stacklessError(
    `Redis at ${addressOf(client)} did not answer within \`commandTimeout\` (${Duration.format(commandTimeout)})`
  )
})

/** Adds a sentence about what else this process has seen. */
export const withEvidence = (failure: Failure, evidence: string): Failure => {
  const { cause } = failure
  if (!(cause instanceof Error)) return failure
  const original = cause.cause instanceof Error ? cause.cause : undefined
  return { ...failure, cause: stacklessError(`${cause.message}. ${evidence}`, original) }
}

/** R76 (backpressure): the request was shed before it was sent. */
export const overloaded = (client: Client): Failure => ({
  reason: "Timeout",
  outcome: "NotApplied",
  cause: stacklessError(
    `Redis at ${addressOf(client)} is overloaded. Make fewer calls, or check its CPU, its SLOWLOG and the network`
  )
})

/** The server refused `SELECT`. The driver would continue in database 0. */
export const cannotSelect = (database: number, { cause, reason }: Failure): Failure => ({
  reason,
  outcome: "NotApplied",
  cause: causeOf(
    `cannot use database ${database}: ${safeMessageOf(cause)}. Grant \`select\`, or use another database`,
    cause
  )
})

/** Other code uses the client too, and has changed its database. */
export const databaseSwitched = (database: number, current: number): Failure => ({
  reason: "RefusedForNow",
  outcome: "NotApplied",
  cause: stacklessError(
    `other code has switched the client from database ${database} to ${current}. Give the library its own client: ` +
      "client.duplicate()"
  )
})

/** A script published a message, and no subscriber received it. */
export const undelivered = {
  reason: "RefusedForNow",
  outcome: "NotApplied",
  cause: stacklessError(
    "messages from scripts do not reach the subscriber connection, which leads to another server or through a proxy"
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
