/**
 * Distinguishes a slow transfer from silence where the bytes cannot be counted. The kernel accepts a long request at
 * once, and only ioredis shows how much of a reply has arrived. So a `PING` goes ahead of such a command. Its answer
 * shows that the connection was alive when the transfer began, and on a dead connection it never comes.
 */
import { longRequestLength } from "../../timing/limits.js"
import type { Client } from "../driver/driver.js"

/** What decides how long a command takes to travel. By default, it and its reply are short. */
export interface Size {
  readonly args?: ReadonlyArray<string | number>
  /** Whether the reply can be long, such as one with the outcome of a job. */
  readonly hasLongReply?: boolean
}

/** The transfer that is under way. It delays the commands of all layers that share the client. */
const current = new WeakMap<Client, { readonly beganAt: number }>()

/** When the current transfer began, or `-Infinity` if there is none. */
export const beganAt = (client: Client): number => current.get(client)?.beganAt ?? -Infinity

const isLong = (args: Size["args"] = []): boolean => {
  let length = 0
  for (const arg of args) if (typeof arg === "string") length += arg.length
  return length >= longRequestLength
}

/** Whether the command can keep the connection busy without a sign of progress. */
export const hidesProgress = (client: Client, { args, hasLongReply = false }: Size): boolean =>
  hasLongReply && client.countsWholeReplies === true || isLong(args)

/**
 * Sends a command behind a `PING`. It counts as the current transfer from the reply to the `PING` until its own reply.
 */
export const announce = <A>(client: Client, now: () => number, send: () => Promise<A>): Promise<A> => {
  const transfer = { beganAt: -Infinity }
  let hasEnded = false
  const begin = () => {
    if (hasEnded) return
    transfer.beganAt = now()
    current.set(client, transfer)
  }
  const end = () => {
    hasEnded = true
    if (current.get(client) === transfer) current.delete(client)
  }
  // An ACL may refuse the PING, which is an answer too. If the connection is lost, the command fails with it.
  client.ping().then(begin, begin)
  const reply = send()
  reply.then(end, end)
  return reply
}
