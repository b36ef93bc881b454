/** The option `sentinelTLS` for the library's own connections. */
import type { ConnectionOptions } from "node:tls"
import { objectOf } from "../address/address.js"
import type { ClientOptions } from "../driver/clients.js"

/**
 * When a lookup times out, ioredis half-closes its hidden socket, on which it listens for only one error. A handshake
 * that then rejects the certificate causes two, and the second would end the process. Node itself listens for all errors
 * of a socket that has a `signal`, which test/system/servers/servername.test.ts checks.
 */
export const forSlowHandshakes = (options: ClientOptions): ClientOptions =>
  options.sentinelTLS ? { sentinelTLS: withSignal(() => objectOf(options.sentinelTLS)) } : {}

/**
 * A view and not a copy, because ioredis reads these options for each connection, and a program can renew a certificate
 * in them. The target is empty, because a proxy cannot add a property to a frozen object.
 */
const withSignal = (given: () => object): ConnectionOptions => {
  const get = (name: PropertyKey): unknown => {
    const value: unknown = Reflect.get(given(), name)
    // Each socket gets its own signal, because Node warns of one with many listeners.
    return name === "signal" ? value ?? new AbortController().signal : value
  }
  const names = () => [...new Set([...Object.keys(given()), "signal"])]
  return new Proxy({}, {
    get: (_, name) => get(name),
    set: (_, name, value) => Reflect.set(given(), name, value),
    ownKeys: names,
    getOwnPropertyDescriptor: (_, name) =>
      names().some((own) => own === name)
        ? { value: get(name), enumerable: true, configurable: true, writable: true }
        : undefined
  })
}
