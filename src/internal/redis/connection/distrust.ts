/** The failures of a connection that works, but that the library must not or can no longer use. */
import { stacklessError } from "../../port/errors.js"
import type { Client } from "../driver/driver.js"
import { addressOf } from "../driver/driver.js"
import { isRefusal } from "./classify.js"
import type { Failure } from "./classify.js"
import { explain } from "./errorText.js"
import * as Failures from "./failures.js"

const unreachable = (message: string, cause?: Error): Failure & { readonly cause: Error } => ({
  reason: "Unreachable",
  outcome: "NotApplied",
  cause: stacklessError(message, cause)
})

/** R64 (following the sentinels). */
export const deposed = (): Error => stacklessError("the sentinels name another primary")

/** R52 (tagged replies): a reply did not have the tag of its request. */
export const outOfSync = (client: Client) =>
  unreachable(
    `the replies from Redis at ${addressOf(client)} do not match their commands, so the library does not use this ` +
      "connection. Reconnect the client, and check for a reply transformer or a proxy that changes replies"
  )

/** R53 (verified replacements): a connection could not be verified to see the data that the caller's client saw. */
export const unverified = (client: Client, why: string) =>
  unreachable(`the library does not use a new connection to Redis at ${addressOf(client)}, because ${why}`)

/** R69 (cluster membership). If the server has refused to say, calls fail at once with its words. */
export const stranger = (client: Client, why: Error): Failure =>
  isRefusal(why) ? Failures.cannotConnect(client, why, true) : unverified(client, why.message)

/**
 * The client makes no further attempt to connect. Its last error is only the cause, because it says nothing about the
 * current state of the server.
 */
export const gaveUp = (client: Client, last: unknown): Failure =>
  unreachable(
    `the client for Redis at ${addressOf(client)} has given up reconnecting, or has been closed. Connect it again, ` +
      "and give it a retry strategy that never gives up",
    stacklessError(explain(last))
  )
