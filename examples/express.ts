import { DlockPromise } from "effect-dlock"
import express from "express"

const locks = DlockPromise.make({ url: process.env["REDIS_URL"] })

/** The work that must not run twice at the same time. Replace it with your own. */
const charge = async (customer: string, order: unknown, signal: AbortSignal) => {
  const url = `${process.env["PAYMENTS_URL"]}/charges/${encodeURIComponent(customer)}`
  const response = await fetch(url, { method: "POST", body: JSON.stringify(order), signal })
  if (!response.ok) throw new Error(`The payment service answered ${response.status}`)
  return response.json()
}

const app = express()

app.post("/customers/:id/charge", express.json(), async (request, response) => {
  const disconnected = new AbortController()
  response.on("close", () => disconnected.abort())
  try {
    const receipt = await locks.withLock(
      `customer:${request.params.id}`,
      ({ signal }) => charge(request.params.id, request.body, signal), // this signal is aborted if the lock is lost
      { wait: "5 seconds", signal: disconnected.signal } // this one only cancels the wait
    )
    response.json(receipt)
  } catch (error) {
    if (error instanceof DlockPromise.LockAcquisitionError || error instanceof DlockPromise.BackendError) {
      response.status(503).send("Nothing was charged. Try again.")
    } else if (error instanceof DlockPromise.LockLostError) {
      response.status(500).send("The charge may have been made. Check before you try again.")
    } else if (error !== disconnected.signal.reason) {
      throw error
    }
  }
})

const server = app.listen(process.env["PORT"] ?? 3000)

// Running charges finish under their locks, and then the process exits by itself.
process.once("SIGTERM", () => {
  server.close()
  void locks.close()
})
