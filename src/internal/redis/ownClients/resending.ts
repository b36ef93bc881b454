/**
 * ioredis sends its unanswered commands again on each new connection, even after their calls have ended. If their
 * replies make Redis close the connection, that would never end (R79, slow start). So if the connection that has the
 * copies closes before the library has checked it, ioredis rejects them, and the link takes over.
 */
import type { Client } from "../driver/clients.js"
import type { Resending } from "../driver/driver.js"

export const resendOnce = (client: Client): Resending => {
  const { maxRetriesPerRequest } = client.options
  let isUnchecked = false
  let hasGivenUp = false
  // With 0, ioredis rejects its commands when the connection closes.
  const set = (unchecked: boolean): void => {
    isUnchecked = unchecked
    client.options.maxRetriesPerRequest = unchecked ? 0 : maxRetriesPerRequest
  }
  client.on("ready", () => set(true))
  client.on("close", () => {
    hasGivenUp = isUnchecked
    set(false)
  })
  return {
    onOpen: () => {
      hasGivenUp = false
      set(false)
    },
    hasGivenUp: () => hasGivenUp
  }
}
