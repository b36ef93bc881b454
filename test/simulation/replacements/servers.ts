/** Servers that run the shipped scripts, alone or as a cluster. A test replaces them, and moves their slots. */
import { slotOf, slotsCount } from "../../../src/internal/redis/driver/slots.js"
import type { Reply } from "../../support/lua/interpreter.js"
import { Redis } from "../../support/lua/redis.js"
import type { Timeline } from "../timeline.js"

export const host = "127.0.0.1"

export class Server {
  readonly redis: Redis
  history: string
  former = "0"
  private role: "master" | "slave" = "master"
  private readonly startedAt: number

  constructor(private readonly all: Servers, readonly run: string, public port: number, readonly node = run) {
    const { timeline } = all
    this.history = `h${run}`
    this.startedAt = timeline.now
    this.redis = new Redis({
      micros: () => Math.floor(1e15 + 1_000 * timeline.now),
      info: () => this.info(),
      node: () => all.isCluster ? node : undefined,
      receivers: (channel) => Number(all.listeners.has(channel)),
      publish: (channel, message) => Number(all.listeners.get(channel)?.(message) !== undefined)
    })
  }

  info(): string {
    return Object.entries({
      redis_mode: this.all.isCluster ? "cluster" : "standalone",
      run_id: this.run,
      uptime_in_seconds: Math.floor((this.all.timeline.now - this.startedAt) / 1_000),
      role: this.role,
      master_replid: this.history,
      master_replid2: this.former
    }).map(([field, value]) => `${field}:${value}\r\n`).join("")
  }

  /** Only a partial synchronization keeps the former history. */
  follow(primary: Server, isPartial: boolean): void {
    this.role = "slave"
    this.former = isPartial ? this.history : "0"
    this.history = primary.history
    this.redis.database.clear()
    this.copyFrom(primary)
    this.redis.guard = (_, { writes }) => writes ? "READONLY You can't write against a read only replica." : undefined
  }

  copyFrom(other: Server, isCopied: (key: string) => boolean = () => true): void {
    for (const [key, entry] of other.redis.database.entries) {
      if (isCopied(key)) this.redis.database.set(key, structuredClone(entry.value), entry.expiresAt)
    }
  }
}

export class Servers {
  readonly byPort = new Map<number, Server>()
  readonly owners: Array<Server>
  /** The destinations of the slots whose move has begun. */
  readonly moving = new Map<number, Server>()
  readonly listeners = new Map<string, (message: string) => unknown>()
  /** Each is called with a server that has stopped. */
  readonly onStop = new Set<(server: Server) => void>()
  private runs = 0

  constructor(readonly timeline: Timeline, readonly isCluster: boolean) {
    const primaries = (isCluster ? [1, 2, 3] : [1]).map((port) => this.start(port))
    this.owners = Array.from(
      { length: slotsCount },
      (_, slot) => primaries[Math.floor(slot / slotsCount * primaries.length)]!
    )
  }

  start(port: number, node?: string): Server {
    const server = new Server(this, `r${++this.runs}`, port, node)
    this.byPort.set(port, server)
    return server
  }

  replace(former: Server, next: Server): void {
    if (this.byPort.get(former.port) === former) this.byPort.delete(former.port)
    this.byPort.set(next.port, next)
    this.owners.forEach((owner, slot) => this.owners[slot] = owner === former ? next : owner)
    for (const onStop of [...this.onStop]) onStop(former)
  }

  moveSlot(slot: number, to: Server): void {
    const from = this.owners[slot]!
    to.copyFrom(from, (key) => slotOf(key) === slot)
    for (const key of from.redis.database.entries.keys()) if (slotOf(key) === slot) from.redis.database.delete(key)
    this.owners[slot] = to
  }

  /** The reply to `CLUSTER SLOTS`. */
  slots(): Array<[from: number, to: number, [host: string, port: number, node: string]]> {
    const starts = this.owners.flatMap((owner, slot) => owner === this.owners[slot - 1] ? [] : [slot])
    return starts.map((from, at) => {
      const { node, port } = this.owners[from]!
      return [from, (starts[at + 1] ?? slotsCount) - 1, [host, port, node]]
    })
  }

  carryOut(server: Server, [name = "", ...args]: ReadonlyArray<string>, isAsking = false): Reply {
    if (name === "info") return server.info()
    if (name === "cluster") return this.slots()
    if (name !== "eval" && name !== "evalsha") return server.redis.call(name, ...args)
    const keys = args.slice(2, 2 + Number(args[1]))
    return this.redirection(server, keys, isAsking) ?? server.redis.call(name, ...args)
  }

  private redirection(server: Server, keys: ReadonlyArray<string>, isAsking: boolean): Reply | undefined {
    if (!this.isCluster || keys[0] === undefined) return undefined
    const slot = slotOf(keys[0])
    const [owner, destination] = [this.owners[slot]!, this.moving.get(slot)]
    const isImporting = isAsking && server === destination
    if (server !== owner && !isImporting) return { err: `MOVED ${slot} ${host}:${owner.port}` }
    const missing = keys.filter((key) => server.redis.database.get(key) === undefined).length
    if (destination === undefined || missing === 0 || isImporting && keys.length === 1) return undefined
    return { err: isImporting || missing < keys.length ? "TRYAGAIN" : `ASK ${slot} ${host}:${destination.port}` }
  }
}
