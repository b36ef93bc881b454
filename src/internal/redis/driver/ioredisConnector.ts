/**
 * Opens sockets for ioredis that read into one buffer. Node would allocate a buffer for each reply, and pass it through
 * a stream, which is a tenth of the work for a free lock.
 */
import type * as Ioredis from "ioredis"
import { createRequire } from "node:module"
import type * as Net from "node:net"
import type { ClientOptions } from "./clients.js"

/** As much as Node reads at once. */
const bufferBytes = 65_536

const openSocket = ({ family, host, path, port = 0, tls }: ClientOptions): Net.Socket => {
  // Bun passes a buffer of its own.
  const callback = (length: number, filled: Uint8Array): boolean => {
    // A copy, because ioredis keeps the beginning of a reply until the rest arrives.
    socket.emit("data", Buffer.from(filled.subarray(0, length)))
    return true
  }
  const onread = { buffer: Buffer.allocUnsafe(bufferBytes), callback }
  // An import would load these modules for programs that use another client.
  const { connect }: typeof Net = createRequire("/")(tls ? "node:tls" : "node:net")
  const address: Net.NetConnectOpts = path ? { path } : { family, host, port }
  const socket = connect(Object.assign(address, tls, { onread }))
  return socket
}

/** Returns the option `Connector`, or nothing if the options need another connector. */
export const connectorFor = (
  { AbstractConnector }: typeof Ioredis,
  own: ClientOptions
): Pick<ClientOptions, "Connector"> =>
  own.sentinels || "Connector" in own || "maintNotifications" in own ? {} : {
    Connector: class extends AbstractConnector {
      /** The options of the client, whose address can change between attempts. */
      private readonly options: ClientOptions

      constructor(given: unknown) {
        // SAFETY: ioredis passes the options of the client.
        const options = given as ClientOptions
        super(options.disconnectTimeout ?? 0)
        this.options = options
      }

      async connect(): Promise<Net.Socket> {
        this.connecting = true
        // A client that is closed at once opens no socket. ioredis recognizes this message.
        await Promise.resolve()
        if (!this.connecting) throw new Error("Connection is closed.")
        return this.stream = openSocket(this.options).once("error", (error) => this.firstError = error)
      }
    }
  }
