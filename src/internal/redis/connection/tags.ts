/**
 * Ties a reply to its request (R52, tagged replies). Clients match replies to commands by their order alone, so after
 * one lost or extra reply each command gets that of another. A request therefore carries a tag, which the server
 * returns with the reply.
 */
import { makeSecret } from "../../util/tokens.js"
import { lazy } from "../../util/values.js"
import type { Client } from "../driver/driver.js"
import { sendWithKey } from "./probeKey.js"

/**
 * Sets these tags apart from those of other copies of the library, which can share a client or a proxy with this one.
 */
const ownPrefix = lazy(() => makeSecret().slice(0, 8))
let count = 0

/** Returns a tag that no other request has. */
export const next = (): string => `${ownPrefix()}-${++count}`

/**
 * Makes a script take a tag as a further, last argument, and reply with the tag and its own reply. Its lines keep their
 * numbers. scripts/lua/typescript.mjs computes the hashes of the same text.
 */
export const wrap = (lua: string): string => `return{table.remove(ARGV),(function()${lua}\nend)()}`

/** A reply with the tag of its request. */
export type Tagged = readonly [tag: string, reply?: unknown]

export const has = (tag: string, reply: unknown): reply is Tagged => Array.isArray(reply) && reply[0] === tag

/** Whether it is the reply to any request of this process. */
export const hasAny = (reply: unknown): boolean => Array.isArray(reply) && String(reply[0]).startsWith(ownPrefix())

/**
 * The reply to any command while other code has a transaction open on the client. The replies match again after its
 * `EXEC`.
 */
export const queued = "QUEUED"

/**
 * Tags the reply to a command that is not a script: a script right behind the command returns the tag. `PING` could
 * too, but a user's ACL need not allow it.
 */
export const withEcho = (client: Client, key: string, tag: string, send: () => Promise<unknown>): Promise<unknown> =>
  sendWithKey(key, (keys) => {
    const reply = send()
    return Promise.all([client.eval("return ARGV[1]", keys.length, ...keys, tag), reply])
  }).then((both) => both[0] === queued ? queued : both)
