/** One TCP connection. It carries whole commands and replies, in order, and knows nothing of which belong together. */
import type { Reply } from "../../support/lua/interpreter.js"
import { Stream } from "../stream.js"
import type { Process } from "./process.js"
import type { Server } from "./server.js"
import type { World } from "./world.js"

/** The client that has opened a socket. Strings have one character for each byte. */
export interface Listener {
  readonly onConnect: () => void
  readonly onReply: (reply: Reply) => void
  readonly onMessage: (channel: string, message: string) => void
  readonly onClose: (error: Error | undefined) => void
}

/** Longer than every script, and than what is sent without a request for it. */
export const largeLength = 70_000

const isLarge = (data: Reply): boolean =>
  Array.isArray(data) ? data.some(isLarge) : typeof data === "string" && data.length >= largeLength

/** How often the kernel repeats an attempt to connect that got no answer. */
const synMillis = 1_000

const chunkMillis = 100

export class Socket {
  readonly name: string
  /** As the client sees it. */
  state: "connecting" | "open" | "closed" = "connecting"
  server: Server | undefined
  database = 0
  bytesRead = 0
  /** Nothing passes any more, and neither end is told. */
  isSilent = false
  /** What a proxy does to the next reply. */
  nextReply: "passes" | "isLost" | "isDoubled" = "passes"
  readonly toServer: Stream
  private readonly toClient: Stream
  private readonly world: World
  /** After a doubled reply, each one waits here for the next command. */
  private readonly surplus: Array<Reply> = []

  constructor(readonly process: Process, readonly isLent: boolean, private readonly listener: Listener) {
    this.world = process.world
    this.name = `${process.name}.${process.sockets.push(this)}`
    this.toServer = new Stream(this.world)
    this.toClient = new Stream(this.world)
    this.dial()
  }

  private dial(): void {
    const { process, world } = this
    world.after(world.latency() + world.latency(), () => {
      if (this.state !== "connecting") return
      if (world.network === "drops") return void world.after(synMillis, () => this.dial())
      if (world.network === "refuses") return this.destroy(new Error("connect ECONNREFUSED"))
      this.state = "open"
      this.server = process.detour ?? world.server
      this.isSilent = world.network === "swallows"
      world.log(this.name, () => `connects to ${this.isSilent ? "nothing" : this.server?.name}`)
      process.host.arrive(this.listener.onConnect)
    })
  }

  write(args: ReadonlyArray<string>): void {
    const { server, toServer, world } = this
    if (this.state !== "open" || server === undefined) return
    toServer.heldUntil = Math.max(toServer.heldUntil, server.frozenUntil)
    if (isLarge(args)) toServer.heldUntil = Math.max(toServer.heldUntil, world.now + world.transferMillis)
    world.at(toServer.arrival(), () => {
      // What was written before a reset may still arrive.
      if (this.isSilent || this.state === "closed" && world.random.chance(0.5)) return
      this.reply(server.run(this, args))
    })
  }

  private reply(reply: Reply): void {
    const { nextReply, surplus, toClient, world } = this
    this.nextReply = "passes"
    if (nextReply === "isLost") return
    surplus.push(...nextReply === "isDoubled" ? [reply, reply] : [reply])
    const next = surplus.shift() ?? null
    if (isLarge(next)) {
      for (let millis = 0; millis < world.transferMillis; millis += chunkMillis) this.receive(() => {}, millis)
      toClient.heldUntil = world.now + world.transferMillis
    }
    this.receive(() => this.listener.onReply(next))
  }

  push(channel: string, message: string): void {
    this.receive(() => this.listener.onMessage(channel, message))
  }

  private receive(read: () => void, afterMillis = 0): void {
    const { process, toClient, world } = this
    toClient.heldUntil = Math.max(toClient.heldUntil, world.now + afterMillis)
    world.at(toClient.arrival(), () => {
      if (this.state !== "open" || this.isSilent) return
      this.bytesRead++
      process.host.arrive(read)
    })
  }

  /** Closes the socket. As in Node, its client learns of that in a later step. */
  destroy(error?: Error): void {
    if (this.state === "closed") return
    this.state = "closed"
    this.world.log(this.name, () => `closes${error === undefined ? "" : `: ${error.message}`}`)
    this.world.after(0, () => this.process.host.arrive(() => this.listener.onClose(error)))
  }

  reset(): void {
    this.destroy(new Error("read ECONNRESET"))
  }
}
