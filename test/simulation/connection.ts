/**
 * One connection of a process, as the driver sees it: a client with the ioredis commands and events that the library
 * uses. Commands on one connection arrive in the order they were sent. When the connection is cut, a command in transit
 * is either lost or delivered at some later time. Every unanswered command is sent again on the next connection.
 */
import type { Client } from "../../src/internal/redis/driver/clients.js"
import type { Reply } from "../support/lua/interpreter.js"
import { isError } from "../support/lua/interpreter.js"
import { isTagged } from "./asked.js"
import { Pending } from "./pending.js"
import type { Process } from "./process.js"
import type { Server } from "./server.js"
import { show } from "./server.js"
import { Stream } from "./stream.js"
import type { Item } from "./timeline.js"
import type { World } from "./world.js"

/** An error reply from the server, under the name that ioredis gives it. */
class ReplyError extends Error {
  override readonly name = "ReplyError"
}

interface Call {
  /** Without the tag, which the server only returns. */
  readonly args: ReadonlyArray<string>
  readonly tag: string | undefined
  /** The epoch in which the call was made. It can be sent again in a later epoch. */
  readonly epoch: number
  readonly reply: Pending<unknown>
}

type Handler = (...args: ReadonlyArray<any>) => void

/** Converts a reply to the value that a client in text mode returns. */
const toValue = (reply: Reply): unknown =>
  Array.isArray(reply)
    ? reply.map(toValue)
    : typeof reply === "object" && reply !== null && "ok" in reply
    ? reply.ok
    : reply

export class Connection {
  status: "ready" | "connect" | "reconnecting" = "ready"
  /** Increases each time the connection closes. */
  epoch = 0
  readonly toServer: Stream
  readonly toClient: Stream
  /** The current server, or the last one while disconnected. */
  server: Server
  /** The connection is dead, and neither end has noticed. */
  isSilent = false
  /** Makes the outbox delay some answers, as it does on node-redis. */
  readonly writesLate: boolean
  private lastReply: unknown
  private readonly unanswered = new Set<Call>()
  private readonly underWay = new Map<Item, Call>()
  private readonly handlers = new Map<string, Set<Handler>>()

  constructor(readonly world: World, readonly process: Process, readonly name: string) {
    this.toServer = new Stream(world)
    this.toClient = new Stream(world)
    this.server = world.server
    this.writesLate = world.seed % 3 === 0
  }

  /** Whether the client is connected to a server that is no longer the primary. */
  get isAstray(): boolean {
    return this.status !== "reconnecting" && !this.server.isPrimary
  }

  // SAFETY: this class has every member that the library uses. A missing member fails a test.
  readonly client = this as unknown as Client

  readonly options = { host: "server", port: 6379, db: 0 }
  /** Replaced on each reconnect. */
  stream = this.makeStream()

  private makeStream() {
    return { destroy: () => this.cut(), cork: () => {}, uncork: () => {} }
  }

  on(event: string, handler: Handler): this {
    const handlers = this.handlers.get(event) ?? new Set()
    this.handlers.set(event, handlers.add(handler))
    return this
  }

  off(event: string, handler: Handler): this {
    this.handlers.get(event)?.delete(handler)
    return this
  }

  private emit(event: string, ...args: ReadonlyArray<unknown>): void {
    for (const handler of [...this.handlers.get(event) ?? []]) handler(...args)
  }

  readonly evalsha = (...args: ReadonlyArray<string | number>) => this.send("EVALSHA", ...args)
  readonly eval = (...args: ReadonlyArray<string | number>) => this.send("EVAL", ...args)
  readonly call = (...args: ReadonlyArray<string | number>) => this.send(...args)
  readonly info = () => this.send("INFO")
  readonly time = () => this.send("TIME")
  readonly ping = () => this.send("PING")
  readonly subscribe = (channel: string) => this.send("SUBSCRIBE", channel)
  readonly unsubscribe = (channel: string) => this.send("UNSUBSCRIBE", channel)

  private send(...args: ReadonlyArray<string | number>): Pending<unknown> {
    const texts = args.map(String)
    const tag = isTagged(texts) ? texts.pop() : undefined
    const call: Call = { args: texts, tag, epoch: this.epoch, reply: new Pending() }
    this.world.log(this.process.name, () => `sends ${this.world.server.describe(call.args)}`)
    this.unanswered.add(call)
    if (this.status === "ready") this.transmit(call)
    return call.reply
  }

  private transmit(call: Call): void {
    const { epoch } = this
    if (this.isSilent) return
    const item = this.world.at(this.toServer.arrival(), () => this.carryOut(item, call, epoch))
    this.underWay.set(item, call)
  }

  private carryOut(item: Item, call: Call, epoch: number, server = this.server): void {
    this.underWay.delete(item)
    server.arrive(() => {
      const reply = server.carryOut(call.args, this, epoch)
      if (epoch !== this.epoch || this.isSilent) return
      this.world.at(this.toClient.arrival(), () =>
        this.process.arrive(() => {
          if (epoch !== this.epoch || !this.unanswered.delete(call)) return
          const isAnswer = call.args[0] === "INFO" && call.epoch === this.epoch
          if (isAnswer && this.name === "commands") this.world.moves.onInfo(this.process, reply)
          this.world.log(this.process.name, () => `hears of ${server.describe(call.args)}${show(reply)}`)
          if (isError(reply)) {
            call.reply.settle({ ok: false, error: new ReplyError(reply.err) })
          } else call.reply.settle({ ok: true, value: this.valueFor(call, reply) })
        }))
    })
  }

  /** R52: a call with a tag sometimes gets the previous reply of the connection in place of its own. */
  private valueFor({ tag }: Call, reply: Reply): unknown {
    if (tag === undefined) return toValue(reply)
    const { lastReply, world } = this
    this.lastReply = [tag, toValue(reply)]
    const { replyStray } = world.rates
    if (lastReply === undefined || replyStray === 0 || !world.random.chance(replyStray)) return this.lastReply
    world.count("stray replies")
    world.log(this.process.name, () => "gets the previous reply instead")
    return lastReply
  }

  /** Delivers a message from the server. `epoch` identifies the connection that the server believes is open. */
  hear(channel: string, message: string, epoch: number): void {
    const { random, rates } = this.world
    if (this.isSilent || random.chance(rates.messageLost)) return this.world.count("messages lost")
    const deliver = () =>
      this.process.arrive(() => {
        this.world.log(this.process.name, () => `hears ${message.slice(0, 100)}`)
        this.world.judge.onMessage(this.process, message)
        this.emit("message", channel, message)
      })
    if (random.chance(rates.messageDoubled)) {
      this.world.count("messages doubled")
      this.world.after(this.world.lateMillis(), deliver)
    }
    if (random.chance(rates.messageLate)) {
      this.world.count("messages late")
      this.world.after(this.world.lateMillis(), deliver)
    } else {
      this.world.at(this.toClient.arrival(), () => {
        if (epoch === this.epoch) deliver()
      })
    }
  }

  /** Closes the connection. The server can notice much later, and counts the subscriber as listening until then. */
  cut(serverNoticesAfter = this.world.latency()): void {
    const { epoch, process, server, world } = this
    if (this.status === "reconnecting") return
    this.status = "reconnecting"
    this.epoch++
    this.isSilent = false
    world.log(process.name, () => `loses its connection for ${this.name}`)
    this.toServer.reset()
    this.toClient.reset()
    for (const [item, call] of this.underWay) {
      item.cancelled = true
      if (call.args[0] !== "EVALSHA" && call.args[0] !== "EVAL" || !world.random.chance(0.5)) continue
      const late = world.after(world.lateMillis(), () => {
        world.count("late copies")
        this.carryOut(late, call, -1, world.server)
      })
    }
    this.underWay.clear()
    world.after(serverNoticesAfter, () => server.onClosed(this, epoch))
    world.after(0, () =>
      process.arrive(() => {
        this.emit("close")
        this.emit("reconnecting")
      }))
    this.reopen()
  }

  private reopen(): void {
    this.world.after(this.world.reconnectMillis(), () =>
      this.process.arrive(() => {
        if (!this.world.server.isUp) return this.reopen()
        this.status = "connect"
        this.server = this.world.server
        this.stream = this.makeStream()
        this.emit("connect")
        this.shakeHands(this.epoch)
      }))
  }

  /** Becomes ready after one round trip, the time that the client's ready check takes. */
  private shakeHands(epoch: number): void {
    this.world.after(this.world.latency() + this.world.latency(), () =>
      this.process.arrive(() => {
        if (epoch !== this.epoch) return
        this.status = "ready"
        this.world.log(this.process.name, () => `has a connection for ${this.name} again`)
        for (const call of this.unanswered) this.transmit(call)
        this.emit("ready")
      }))
  }
}
