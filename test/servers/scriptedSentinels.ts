/** Sentinels whose view the test decides. Real ones correct each other at moments that a test cannot choose. */
import * as Effect from "effect/Effect"
import { once } from "node:events"
import * as net from "node:net"
import { freePort } from "../support/redisServer.js"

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
  private isUp = true
  private readonly sockets = new Set<net.Socket>()
  private readonly subscribers = new WeakSet<net.Socket>()

  constructor(readonly port: number, private primary: number, private readonly all: ReadonlyArray<ScriptedSentinel>) {}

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
    for (const socket of this.sockets) socket.destroy()
  }

  restart(): void {
    this.isUp = true
    this.answers = 0
  }

  serve(socket: net.Socket): void {
    if (!this.isUp) return void socket.destroy()
    this.sockets.add(socket)
    let unread = ""
    socket.on("error", () => {}).on("close", () => this.sockets.delete(socket)).on("data", (chunk) => {
      const lines = (unread + String(chunk)).toLowerCase().split("\r\n")
      const size = () => 1 + 2 * Number(lines[0]!.slice(1))
      while (lines.length > size()) {
        socket.write(this.answer(socket, lines.splice(0, size()).filter((_, i) => i > 0 && i % 2 === 0)))
      }
      unread = lines.join("\r\n")
    })
  }

  private answer(socket: net.Socket, [command, argument = ""]: ReadonlyArray<string>): string {
    switch (command === "sentinel" ? argument : command) {
      case "get-master-addr-by-name":
        this.answers++
        return encode([this.primaryHost, String(this.primary)])
      case "sentinels": {
        const others = this.all.filter((other) => other !== this)
        return encode(others.map(({ port }) => ["ip", host, "port", String(port), "flags", "sentinel"]))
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
      const sentinel = new ScriptedSentinel(yield* Effect.promise(freePort), primary.port, all)
      const server = net.createServer((socket) => sentinel.serve(socket))
      yield* Effect.promise(() => once(server.listen(sentinel.port, host), "listening"))
      yield* Effect.addFinalizer(() => Effect.sync(() => (sentinel.kill(), void server.close())))
      all.push(sentinel)
    }
    return all
  })
