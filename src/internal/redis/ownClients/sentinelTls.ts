/** The option `sentinelTLS` for the library's own connections. */
import type { ConnectionOptions } from "node:tls"
import { objectOf } from "../address/address.js"
import type { ClientOptions } from "../driver/clients.js"

/**
 * When a lookup times out, ioredis half-closes its hidden socket, on which it listens for only one error. A handshake
 * that then rejects the certificate causes two, and the second would end the process. Node itself listens for all errors
 * of a socket that has a `signal`, which test/system/servers/servername.test.ts checks.
 */
export const forSlowHandshakes = ({ sentinelTLS }: ClientOptions): ClientOptions => {
  if (!sentinelTLS) return {}
  const given = objectOf(sentinelTLS)
  return Reflect.get(given, "signal") === undefined ? { sentinelTLS: withSignal(given) } : {}
}

/**
 * A view and not a copy, because ioredis reads these options for each connection, and a program can renew a certificate
 * in them. The target is empty, because a proxy cannot add a property to a frozen object.
 */
const withSignal = (given: object): ConnectionOptions => {
  // Each socket gets its own signal, because Node warns of one with many listeners.
  const get = (name: PropertyKey): unknown =>
    name === "signal" ? new AbortController().signal : Reflect.get(given, name)
  const names = () => [...new Set([...Object.keys(given), "signal"])]
  return new Proxy({}, {
    get: (_, name) => get(name),
    set: (_, name, value) => Reflect.set(given, name, value),
    ownKeys: names,
    getOwnPropertyDescriptor: (_, name) =>
      names().some((own) => own === name)
        ? { value: get(name), enumerable: true, configurable: true, writable: true }
        : undefined
  })
}
