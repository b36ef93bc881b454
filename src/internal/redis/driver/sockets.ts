/** How the library's own ioredis clients open and close their sockets. */
import { hasProperty } from "effect/Predicate"
import { detached } from "../../runtime/background.js"
import type { Client, ClientOptions } from "./clients.js"

/**
 * Sets these options before each attempt to connect, which then leaves the present async context. A lazy client connects
 * during a request, and its socket, and each one after it, would stay in that request's context.
 */
export const beforeConnecting = (client: Client, options: () => ClientOptions): void => {
  const connect = client.connect.bind(client)
  client.connect = (callback) => {
    Object.assign(client.options, options())
    return detached(() => connect(callback))
  }
}

/**
 * Makes each lookup ask these sentinels in order. ioredis would continue where its last lookup ended, among all addresses
 * that it has ever seen, and has no option to change that. If its iterator has another shape, it keeps its own order.
 */
export const orderLookups = (client: Client, order: () => ClientOptions["sentinels"]): void =>
  beforeConnecting(client, () => {
    const iterator: unknown = Reflect.get(client, "connector")?.sentinelIterator
    const isKnown = hasProperty(iterator, "sentinels") && Array.isArray(iterator.sentinels) &&
      hasProperty(iterator, "cursor") && typeof iterator.cursor === "number"
    const sentinels = order()
    if (isKnown && sentinels !== undefined) Object.assign(iterator, { sentinels, cursor: 0 })
    return {}
  })

export const destroy = (client: Client): void => {
  client.disconnect()
  // `disconnect` waits until the server closes the connection too, which a dead server never does.
  client.stream?.destroy()
}
