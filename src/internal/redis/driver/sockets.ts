/** How the library's own ioredis clients open and close their sockets. */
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

export const destroy = (client: Client): void => {
  client.disconnect()
  // `disconnect` waits until the server closes the connection too, which a dead server never does.
  client.stream?.destroy()
}
