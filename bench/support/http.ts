/** An HTTP server, and the clients that keep it busy from another process. */
import { once } from "node:events"
import * as http from "node:http"
import * as net from "node:net"
import { indices } from "./loops.js"
import type { ServeWork } from "./work.js"

const host = "127.0.0.1"

/** No header has this character, so it marks the end of a response. */
const body = "!"

/** Answers each request after `handle`, until that many connections have closed. Rejects if `handle` does. */
export const serveHttp = (
  connections: number,
  onListening: (port: number) => void,
  handle: () => Promise<void>
): Promise<void> =>
  new Promise((resolve, reject) => {
    let closed = 0
    const server = http.createServer((_, response) => void handle().then(() => response.end(body), reject))
    server.on("connection", (socket) =>
      socket.on("close", () => {
        if (++closed === connections) server.close(() => resolve())
      }))
    server.on("error", reject)
    server.listen(0, host, () => onListening((server.address() as net.AddressInfo).port))
  })

/**
 * Each connection sends its next request when it has a response. They are plain sockets, because an HTTP client would
 * compete with the server for the CPU.
 */
export const sendRequests = (port: number, { connections, millis }: ServeWork): Promise<unknown> => {
  const request = Buffer.from(`GET / HTTP/1.1\r\nHost: ${host}\r\n\r\n`)
  const until = performance.now() + millis
  return Promise.all(
    indices(connections).map(() => {
      const socket = net.connect({ host, port, noDelay: true })
      socket.write(request)
      socket.on("data", (chunk) => {
        if (!chunk.includes(body)) return
        if (performance.now() < until) socket.write(request)
        else socket.end()
      })
      return once(socket, "close")
    })
  )
}
