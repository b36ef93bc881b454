/** Finds the database of a client that does not know it (R53, verified replacements). */
import { probeKeyOf } from "../connection/probeKey.js"
import * as Tags from "../connection/tags.js"
import type { Client } from "../driver/driver.js"

/**
 * Returns the database of the connection: the one whose size changes when the script adds a key. This needs only the
 * minimal ACL, and leaves no data. A full Redis accepts it, because it begins with a delete (R8, failure isolation).
 * On a replica it returns nothing, because `READONLY` could make the caller's client reconnect.
 */
const probe = Tags.wrap(`if type(redis.pcall("DEL", KEYS[1])) == "table" then return end
local before = redis.call("INFO", "keyspace")
redis.call("HSET", KEYS[1], "", "")
local after = redis.pcall("INFO", "keyspace")
redis.call("DEL", KEYS[1])
for size, database in string.gmatch(after, "(db(%d+):keys=%d+,)") do
  if not string.find(before, size, 1, true) then return database end
end`)

/** The database that a connection is in, or why it could not be found. */
export type Found = number | "Unknown" | "OutOfSync"

const foundIn = (tag: string, reply: unknown, digits: RegExp): Found => {
  if (reply === Tags.queued) return "Unknown"
  if (!Tags.has(tag, reply)) return "OutOfSync"
  const [, database] = digits.exec(String(reply[1])) ?? []
  return database === undefined ? "Unknown" : Number(database)
}

/** The script fails on a replica, and on servers without `INFO` in scripts. They may allow `CLIENT INFO`. */
export const findDatabase = async (client: Client, prefix: string, isCurrent: () => boolean): Promise<Found> => {
  const [first, second] = [Tags.next(), Tags.next()]
  const unknown = (): Found => "Unknown"
  const found = await client.eval(probe, 1, `${prefix}:probe:${first}`, first)
    .then((reply) => foundIn(first, reply, /^(\d+)$/), unknown)
  if (found !== "Unknown" || !isCurrent()) return found
  return Tags.withEcho(client, probeKeyOf(prefix), second, () => client.call("client", "INFO"))
    .then((reply) => foundIn(second, reply, / db=(\d+) /), unknown)
}
