/** Sentinels whose view the test decides. Real ones correct each other at moments that a test cannot choose. */
import * as Effect from "effect/Effect"
import { once } from "node:events"
import * as net from "node:net"

export const [host, name] = ["127.0.0.1", "locks"]

type Reply = string | number | ReadonlyArray<Reply>

const encode = (reply: Reply): string => {
  if (typeof reply === "number") return `:${reply}\r\n`
  if (typeof reply === "string") return `$${reply.length}\r\n${reply}\r\n`
  return `*${reply.length}\r\n${reply.map(encode).join("")}`
}

export class ScriptedSentinel {
  /** How often it has been asked for the primary. */
  answers = 0
  /** How it spells the host of the primary. */
  primaryHost = host
  /** How many connections it has accepted. */
  connections = 0
  /** Like a host that has vanished, it then neither answers nor closes a connection. */
  isSilent = false
  private isUp = true
  private readonly sockets = new Set<net.Socket>()
  private readonly subscribers = new WeakSet<net.Socket>()

  constructor(readonly port: number, private primary: number, public peers: ReadonlyArray<ScriptedSentinel>) {}

  announce({ port }: { readonly port: number }): void {
    const message = encode(["message", "+switch-master", `${name} ${host} ${this.primary} ${host} ${port}`])
    this.primary = port
    for (const socket of this.sockets) if (this.subscribers.has(socket)) socket.write(message)
  }

  /** Like `SENTINEL REMOVE` and `SENTINEL MONITOR`, which announce no switch. */
  monitor({ port }: { readonly port: number }): void {
    this.primary = port
  }

  kill(): void {
    this.isUp = false
    this.cut()
  }

  cut(): void {
    for (const socket of this.sockets) socket.destroy()
  }

  restart(): void {
    this.isUp = true
    this.answers = 0
  }

  serve(socket: net.Socket): void {
    if (!this.isUp) return void socket.destroy()
    this.connections++
    this.sockets.add(socket)
    let unread = ""
    socket.on("error", () => {}).on("close", () => this.sockets.delete(socket)).on("data", (chunk) => {
      if (this.isSilent) return
      const lines = (unread + String(chunk)).toLowerCase().split("\r\n")
      const size = () => 1 + 2 * Number(lines[0]!.slice(1))
      while (lines.length > size()) {
        socket.write(this.answer(socket, lines.splice(0, size()).filter((_, i) => i > 0 && i % 2 === 0)))
      }
      unread = lines.join("\r\n")
    })
  }

  private get flags(): string {
    return this.isUp && !this.isSilent ? "sentinel" : "s_down,sentinel,disconnected"
  }

  private answer(socket: net.Socket, [command, argument = ""]: ReadonlyArray<string>): string {
    switch (command === "sentinel" ? argument : command) {
      case "get-master-addr-by-name":
        this.answers++
        return encode([this.primaryHost, String(this.primary)])
      case "sentinels": {
        const others = this.peers.filter((other) => other !== this)
        return encode(others.map(({ flags, port }) => ["ip", host, "port", String(port), "flags", flags]))
      }
      case "subscribe":
        this.subscribers.add(socket)
        return encode(["subscribe", argument, 1])
      default:
        return `-ERR unknown command '${command}'\r\n`
    }
  }
}

/** Sentinels that know each other, and name this primary. */
export const scriptedSentinels = (count: number, primary: { readonly port: number }) =>
  Effect.gen(function*() {
    const all: Array<ScriptedSentinel> = []
    while (all.length < count) {
      const server: net.Server = net.createServer((socket) => sentinel.serve(socket))
      yield* Effect.promise(() => once(server.listen(0, host), "listening"))
      // SAFETY: a server that listens on TCP has such an address.
      const sentinel = new ScriptedSentinel((server.address() as net.AddressInfo).port, primary.port, all)
      yield* Effect.addFinalizer(() => Effect.sync(() => (sentinel.kill(), void server.close())))
      all.push(sentinel)
    }
    return all
  })
