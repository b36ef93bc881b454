import type { DlockPromise } from "effect-dlock"
import type { ServerResponse } from "node:http"
import { pipeline } from "node:stream/promises"

/** Holds a permit until the last byte is sent, and never rejects. `open` must pass its signal to the source. */
export const streamWithPermit = async (
  semaphore: DlockPromise.Semaphore,
  response: ServerResponse,
  open: (signal: AbortSignal) => Promise<AsyncIterable<string | Uint8Array>>
) => {
  if (response.destroyed) return // the client disconnected during an earlier step of the handler
  const disconnected = new AbortController()
  response.on("close", () => disconnected.abort())
  let hasStarted = false
  try {
    await semaphore.withPermits(1, async (permit) => {
      hasStarted = true
      const signal = AbortSignal.any([permit.signal, disconnected.signal])
      await pipeline(await open(signal), response, { signal })
    }, {
      wait: "30 seconds",
      maxHold: "10 minutes", // a client that stops reading would otherwise keep its permit
      signal: disconnected.signal // a client that disconnects leaves the queue
    })
  } catch (error) {
    if (response.destroyed && !response.errored) return // the client disconnected
    console.error("The stream failed", error)
    // It is too late for a status, so only a broken connection tells the client that its response is incomplete.
    if (response.headersSent) return void response.destroy()
    for (const name of ["content-length", "content-encoding", "cache-control"]) response.removeHeader(name)
    response.writeHead(hasStarted ? 500 : 503).end()
  }
}
