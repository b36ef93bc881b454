/** Lists the library's keys with `SCAN`. */
import type { Client } from "./driver.js"

/** How many keys the server checks in one step. That takes it about 2 ms, and each step costs a round trip. */
const scanCount = 2_500

/**
 * Scans some of the keys of one server. Returns the next cursor, and the hashes whose keys begin with `prefix`. The
 * driver adds its `keyPrefix` to keys, but not to a pattern, and does not remove it from the keys in a reply.
 */
export const scan = async (
  client: Client,
  { before, cursor, prefix }: { readonly cursor: string; readonly prefix: string; readonly before: string }
): Promise<unknown> => {
  const pattern = `${(before + prefix).replace(/[\\*?[\]]/g, "\\$&")}*`
  const reply = await client.call("scan", cursor, "MATCH", pattern, "COUNT", scanCount, "TYPE", "hash")
  const [next, keys] = Array.isArray(reply) ? reply : []
  return Array.isArray(keys) ? [next, keys.map((key) => String(key).slice(before.length))] : reply
}
