/** The pauses between attempts to connect, and the log messages, of connections that the library opens. */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Failures from "../connection/failure.js"
import type { Client } from "./driver.js"
import { addressOf } from "./driver.js"

/** The time limit of an attempt to connect, unless the program has set another. */
export const connectMillisMax = Duration.toMillis("5 seconds")

const reconnectAfterAtMost = Duration.toMillis("1 second")

/**
 * How long to wait before an attempt to connect. `random` is between 0 and 1, and keeps processes from connecting at
 * the same moment.
 */
export const pauseBefore = (attempt: number, random: number): number =>
  Math.min(50 * 2 ** (attempt - 1), reconnectAfterAtMost) * (0.75 + random / 2)

/**
 * Resolves when Redis has answered all other connections, too. Runs a script, because `CLIENT PAUSE` can delay scripts
 * and let `PING` pass. The second answer shows that Redis has continued with the commands that arrived before it.
 */
export const untilServed = async (evaluate: (lua: string) => Promise<unknown>): Promise<void> => {
  for (let times = 0; times < 2; times++) await evaluate("return 1")
}

/**
 * Logs one line when the connection is lost and one when it works again, however many attempts lie between. Returns a
 * function to call each time the connection can be used. A server may close idle connections (`timeout`), so a closed
 * connection causes a warning only if the next attempt to connect fails.
 */
export const logStateChanges = (client: Client, name: string, fiber: Edition.AnyFiber): () => void => {
  const log = Edition.starter<never>(fiber)
  let worked = false
  let isDown = false
  let wasClosed = false
  const annotate = Effect.annotateLogs({ package: "effect-dlock", connection: name })
  const down = (why: string) => {
    if (isDown) return
    isDown = true
    const what = worked ? "Lost the connection to Redis" : "Cannot connect to Redis"
    log(Effect.logWarning(`${what} at ${addressOf(client)}: ${why}. Trying again until it works`).pipe(annotate))
  }
  client.on("error", (error) => down(Failures.explained(error)))
  client.on("reconnecting", () => {
    if (!worked || wasClosed) down("it was closed")
    wasClosed = true
  })
  return () => {
    wasClosed = false
    if (isDown) log(Effect.logInfo(worked ? "Connected to Redis again" : "Connected to Redis").pipe(annotate))
    isDown = false
    worked = true
  }
}
