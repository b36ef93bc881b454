/** The work that build.ts puts in place of an example's stand-ins. It runs in the deployed process. */
import { once } from "node:events"
import type { Server } from "node:http"
import { setTimeout } from "node:timers/promises"

/** What a process reports to the test. */
export type Report = "recorded" | "cron started" | "cron stopped" | "database closed"

// PM2 listens like this in each process, which keeps the process alive.
process.on("message", () => {})

const report = (message: Report) => new Promise((resolve) => process.send!(message, resolve))

let isOpen = true

const write = async (row: Report) => {
  if (!isOpen) throw new Error("The database has closed")
  await report(row)
}

export const closeDatabase = async () => {
  isOpen = false
  await report("database closed")
}

/** Keeps each WebSocket open, as the package `ws` does. */
export const acceptWebSockets = (server: Server) =>
  server.on("upgrade", (_, socket) => {
    socket.write("HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n")
  })

export const charge = async (customer: string, signal: AbortSignal) => {
  await (await fetch(`${process.env["PAYMENTS_URL"]}/${customer}`, { signal })).text()
  await write("recorded")
  return {}
}

/** Runs until it is cancelled, and then needs a moment to save its progress. */
export const cronJob = async (signal: AbortSignal) => {
  const aborted = signal.aborted || once(signal, "abort")
  await write("cron started")
  await aborted
  await setTimeout(50)
  await write("cron stopped")
  signal.throwIfAborted()
}

/** `cronJob` for Effect, which waits for a promise after an interruption only if a finalizer does. */
export const startCronJob = () => {
  const cancelled = new AbortController()
  const ended = cronJob(cancelled.signal).catch(() => {})
  return () => {
    cancelled.abort()
    return ended
  }
}
