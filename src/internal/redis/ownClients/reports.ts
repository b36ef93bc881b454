/**
 * Finds the reports of client tracking in the bytes that an ioredis client receives, because it drops them. They share a
 * socket with the replies, so each one is known before any later reply is read. `Tracking` tries that before it relies on it.
 */
import { Buffer } from "node:buffer"
import type { Client } from "../driver/clients.js"
import type { OnReport, Reports } from "../driver/driver.js"

const start = Buffer.from(">2\r\n$10\r\ninvalidate\r\n")

const keyAt = (chunk: Buffer, at: number): string | undefined => {
  const [head, length] = /^\*1\r\n\$(\d+)\r\n/.exec(chunk.toString("latin1", at, at + 16)) ?? []
  if (head === undefined) return undefined
  const end = at + head.length + Number(length)
  return end <= chunk.length ? chunk.toString("utf8", at + head.length, end) : undefined
}

/**
 * Returns a reader of the chunks of one socket. A report whose key is cut off counts as one about all keys. So may a reply
 * that looks like a report, which only costs reads.
 */
export const findReports = (onReport: OnReport): (chunk: Buffer) => void => {
  /** The end of the last chunk, if it can begin a report. */
  let rest: Buffer | undefined
  return (next) => {
    const chunk = rest === undefined ? next : Buffer.concat([rest, next])
    for (let at = chunk.indexOf(start); at >= 0; at = chunk.indexOf(start, at + start.length)) {
      onReport(keyAt(chunk, at + start.length))
    }
    rest = undefined
    for (let at = Math.max(0, chunk.length - start.length + 1); at < chunk.length; at++) {
      if (chunk[at] === start[0]) rest = Buffer.from(chunk.subarray(at))
    }
  }
}

/** Layers can share a client, and Node warns of a leak from the eleventh listener on. */
const listenersBySocket = new WeakMap<object, Set<OnReport>>()

export const reportsOf = (client: Client): Reports => (onReport) => {
  const { stream } = client
  const listeners = listenersBySocket.getOrInsertComputed(stream, () => {
    const all = new Set<OnReport>()
    const { keyPrefix = "" } = client.options
    const read = findReports((key) => all.forEach((listener) => listener(key?.slice(keyPrefix.length))))
    stream.on("data", (chunk: unknown) => Buffer.isBuffer(chunk) && read(chunk))
    return all
  })
  listeners.add(onReport)
  return () => void listeners.delete(onReport)
}
