/** The reconnect backoff and the log messages of the connections that the library opens. */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { ownLine } from "../../diagnostics/log.js"
import { isSlotNotServed } from "../connection/classify.js"
import { explain } from "../connection/errorText.js"
import * as Failures from "../connection/failures.js"
import { sendWithKey } from "../connection/probeKey.js"
import type { Client } from "../driver/driver.js"
import { addressOf } from "../driver/driver.js"

/** The time limit of an attempt to connect, unless the program has set another. */
export const connectMillisMax = Duration.toMillis("5 seconds")

const reconnectDelayMillisMax = Duration.toMillis("1 second")

/** How long to wait before an attempt to connect. `random`, between 0 and 1, adds jitter. */
export const reconnectDelay = (attempt: number, random: number, millisMax = reconnectDelayMillisMax): number =>
  Math.min(50 * 2 ** (attempt - 1), millisMax) * (0.75 + random / 2)

/**
 * Resolves once Redis must have answered the commands of other connections too. Runs a script, because `CLIENT PAUSE`
 * can delay scripts and let `PING` pass. The second answer shows that Redis has continued with the commands that
 * arrived before it.
 */
export const untilResponsive = async (
  key: string | undefined,
  evaluate: (lua: string, keys: ReadonlyArray<string>) => Promise<unknown>
): Promise<void> => {
  for (let times = 0; times < 2; times++) {
    await sendWithKey(key, (keys) => evaluate("return 1", keys)).catch((error: unknown) => {
      // The connections for messages and for the slots of a cluster lead to any server. A redirection is its answer.
      if (!isSlotNotServed(error)) throw error
    })
  }
}

/**
 * Logs one line when the connection is lost and one when it works again, however many attempts lie between. Returns a
 * function to call each time the connection can be used. A server may close idle connections (`timeout`), so a closed
 * connection causes a warning only if the next attempt to connect fails.
 */
export const logStateChanges = (client: Client, name: string, fiber: Edition.AnyFiber): () => void => {
  const start = Edition.starter<never>(fiber)
  let worked = false
  let isDown = false
  let wasClosed = false
  const log = (line: Effect.Effect<void>) => start(ownLine(Effect.annotateLogs(line, { connection: name })))
  const down = (why: string) => {
    if (isDown) return
    isDown = true
    const what = worked ? "Lost the connection to Redis" : "Cannot connect to Redis"
    log(Effect.logWarning(`${what} at ${addressOf(client)}: ${why}. Trying again until it works`))
  }
  client.on("error", (error) => down(explain(error) + (worked ? "" : Failures.certificateHint(client, error))))
  client.on("reconnecting", () => {
    if (!worked || wasClosed) down("it was closed")
    wasClosed = true
  })
  return () => {
    wasClosed = false
    if (isDown) log(Effect.logInfo(worked ? "Connected to Redis again" : "Connected to Redis"))
    isDown = false
    worked = true
  }
}
