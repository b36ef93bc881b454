/**
 * Encodes the calls of scripts for ioredis. ioredis would flatten, convert and measure each argument by itself, which
 * is a tenth of the work for a free lock.
 */
import type * as Ioredis from "ioredis"
import type { Client } from "./driver.js"

/** Returns `undefined` for a client whose options change its commands, or their order. */
export const evalshaAsciiOf = (client: Ioredis.Redis, Command: typeof Ioredis.Command): Client["evalshaAscii"] =>
  client.options.keyPrefix || client.options.enableAutoPipelining ? undefined : (sha, keys, args) => {
    const all = [sha, `${keys.length}`, ...keys]
    for (const arg of args) all.push(`${arg}`)
    let text = `*${all.length + 1}\r\n$7\r\nevalsha`
    for (const arg of all) text += `\r\n$${arg.length}\r\n${arg}`
    text += "\r\n"
    // The lengths above count characters, and Redis needs bytes.
    if (Buffer.byteLength(text) !== text.length) return undefined
    const command = new Command("evalsha", [], { replyEncoding: "utf8" })
    // Tracers read the arguments.
    command.args = all
    // V8 creates a function in the old generation if it is assigned to a field directly.
    const toWritable = () => text
    command.toWritable = toWritable
    client.sendCommand(command)
    return command.promise
  }
