/** Models of the two clients of ioredis, with only the faults that the replacement of a server causes. */
import * as Effect from "effect/Effect"
import { EventEmitter } from "node:events"
import type { Client, ClusterAccess, Connection } from "../../../src/internal/redis/driver/driver.js"
import { slotOf } from "../../../src/internal/redis/driver/slots.js"
import type { Reply } from "../../support/lua/interpreter.js"
import { isError } from "../../support/lua/interpreter.js"
import type { Server, Servers } from "./servers.js"
import { host } from "./servers.js"

/** The network of one process. Once it is cut, nothing is answered. */
export interface Network {
  readonly servers: Servers
  isCut: boolean
}

type Command = ReadonlyArray<string | number>

class ReplyError extends Error {
  override readonly name = "ReplyError"
}

const valueOf = (reply: Reply): Promise<unknown> =>
  isError(reply) ? Promise.reject(new ReplyError(reply.err)) : Promise.resolve(reply)

abstract class Commands extends EventEmitter {
  status = "ready"
  abstract send(...command: Command): Promise<unknown>
  readonly eval = (...args: Command) => this.send("eval", ...args)
  readonly evalsha = (...args: Command) => this.send("evalsha", ...args)
  readonly call = (...args: Command) => this.send(...args)
  readonly info = () => this.send("info")
  readonly time = () => this.send("time")

  /** SAFETY: it has every member that the library uses here. A missing one fails a test. */
  connection(owned: boolean): Connection {
    return { client: this as unknown as Client, owned }
  }
}

/** Reconnects to its port, and then sends its unanswered commands again. */
class Single extends Commands {
  readonly options
  stream = this.makeStream()
  private server: Server | undefined
  private readonly unanswered = new Set<() => void>()

  constructor(private readonly network: Network, private readonly port: number) {
    super()
    this.options = { host, port }
    this.server = network.servers.byPort.get(port)
    network.servers.onStop.add((server) => server === this.server && this.close())
  }

  private makeStream() {
    return { destroy: () => this.close(), cork: () => {}, uncork: () => {} }
  }

  private close(): void {
    const { byPort, timeline } = this.network.servers
    if (this.status !== "ready") return
    this.status = "reconnecting"
    this.server = undefined
    timeline.after(0, () => this.emit("close"))
    const reconnect = (): unknown => {
      this.server = this.network.isCut ? undefined : byPort.get(this.port)
      if (this.server === undefined) return timeline.after(1_000, reconnect)
      this.status = "ready"
      this.stream = this.makeStream()
      this.emit("connect")
      for (const transmit of this.unanswered) transmit()
      return this.emit("ready")
    }
    timeline.after(50, reconnect)
  }

  send(...command: Command): Promise<unknown> {
    const { servers } = this.network
    return new Promise((resolve) => {
      const carryOut = () => {
        if (this.network.isCut || this.server === undefined || !this.unanswered.delete(transmit)) return
        resolve(valueOf(servers.carryOut(this.server, command.map(String))))
      }
      const transmit = () => void servers.timeline.after(1, carryOut)
      this.unanswered.add(transmit)
      transmit()
    })
  }

  readonly subscribe = async (channel: string) => {
    const { listeners, timeline } = this.network.servers
    listeners.set(channel, (text) => timeline.after(1, () => this.network.isCut || this.emit("message", channel, text)))
  }

  readonly unsubscribe = async (channel: string) => void this.network.servers.listeners.delete(channel)
}

/** A connection in the pool of a cluster client. It fails its commands if the server is gone. */
class Pooled extends Commands {
  readonly options
  readonly stream = {}

  constructor(private readonly network: Network, port: number) {
    super()
    this.options = { host, port }
  }

  async send(...command: Command): Promise<unknown> {
    return this.sendAs(false, command)
  }

  async sendAs(isAsking: boolean, command: Command): Promise<unknown> {
    const { servers } = this.network
    await new Promise<void>((resolve) => servers.timeline.after(1, () => this.network.isCut || resolve()))
    const server = servers.byPort.get(this.options.port)
    if (server === undefined) throw new Error("Connection is closed.")
    return valueOf(servers.carryOut(server, command.map(String), isAsking))
  }
}

/** A caller's `Cluster`, which follows redirections without a word. */
class Routing extends Commands {
  readonly isCluster = true
  readonly options = {}
  slots: Array<ReadonlyArray<string>> = []
  private readonly pool = new Map<string, Pooled>()

  constructor(private readonly network: Network) {
    super()
    this.refresh()
    network.servers.onStop.add(({ port }) => {
      const node = this.pool.get(`${host}:${port}`)
      if (this.pool.delete(`${host}:${port}`)) this.emit("-node", node)
    })
  }

  readonly nodes = () => [...this.pool.values()]
  readonly refreshSlotsCache = () => void this.network.servers.timeline.after(2, () => this.refresh())

  private refresh(): void {
    if (this.network.isCut) return
    for (const [from, to, [, port]] of this.network.servers.slots()) {
      this.slots.length = Math.max(this.slots.length, to + 1)
      this.slots.fill([`${host}:${port}`], from, to + 1)
      this.nodeAt(`${host}:${port}`)
    }
    this.emit("refresh")
  }

  private nodeAt(name: string): Pooled {
    if (!this.pool.has(name)) this.pool.set(name, new Pooled(this.network, Number(name.split(":")[1])))
    return this.pool.get(name)!
  }

  async send(...command: Command): Promise<unknown> {
    const slot = slotOf(String(command[3]))
    for (let asked: string | undefined;;) {
      const sent = this.nodeAt(asked ?? this.slots[slot]![0]!).sendAs(asked !== undefined, command)
      const refusal = await sent.then(() => "", ({ message }: Error) => message)
      const [code, , name] = refusal.split(" ")
      if (code !== "ASK" && code !== "MOVED" && code !== "Connection") return sent
      asked = code === "ASK" ? name : undefined
      if (code === "MOVED") this.slots[slot] = [name!]
      if (code !== "ASK") this.refreshSlotsCache()
    }
  }
}

/** The third server never fails in a cluster, and has the subscriber. */
export const connections = {
  "one server": (network: Network) => ({
    redis: new Single(network, 1).connection(true),
    pubSub: new Single(network, 1).connection(true)
  }),
  "the library's connections": (network: Network) => {
    const toNode = (port: number): Connection => ({ ...new Single(network, port).connection(true), isNode: true })
    const seeds = [{ host, port: 3 }]
    const open: ClusterAccess["open"] = (_, { port }) => Effect.sync(() => toNode(port))
    return { redis: { ...toNode(3), cluster: { seeds, addresses: [...seeds], open } }, pubSub: toNode(3) }
  },
  "a caller's client": (network: Network) => ({
    redis: new Routing(network).connection(false),
    pubSub: new Single(network, 3).connection(true)
  })
}
