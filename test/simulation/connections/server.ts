/** A Redis with several databases, which runs the shipped scripts. */
import type { Reply } from "../../support/lua/interpreter.js"
import { Redis, toBytes } from "../../support/lua/redis.js"
import type { Socket } from "./socket.js"
import type { World } from "./world.js"

/** The databases of a server. A replica has the same object as its primary, so it never lags. */
class Data {
  readonly databases = new Map<number, Redis>()
  /** The server that runs the current command. */
  server!: Server
  private readonly changed = new Set<string>()

  constructor(private readonly world: World) {}

  run(server: Server, database: number, args: ReadonlyArray<string>): Reply {
    this.server = server
    const redis = this.databases.get(database) ?? this.create(database)
    const reply = redis.call(...args.map(toBytes))
    for (const key of [...this.changed]) {
      const value = redis.database.get(key)?.value
      const holder = value instanceof Map ? value.get("#1") : undefined
      if (holder !== undefined) this.world.judge.onHolderRecorded(server, holder)
    }
    this.changed.clear()
    return reply
  }

  private create(database: number): Redis {
    const redis = new Redis({
      micros: () => microsOf(this.world),
      info: () => this.server.info(),
      receivers: (channel) => this.server.subscribersOf(channel).length,
      publish: (channel, message) => this.server.publish(channel, message),
      onChange: (key) => this.changed.add(key)
    })
    redis.guard = (_, { writes }) =>
      writes && this.server.isReplica ? "READONLY You can't write against a read only replica." : undefined
    this.databases.set(database, redis)
    return redis
  }
}

const microsOf = ({ now }: World): number => Math.floor((1_728_000_000_000 + now) * 1_000)

export class Server {
  readonly name: string
  readonly data: Data
  isReplica = false
  /** It reads no command before this time. */
  frozenUntil = 0
  private readonly subscriptions = new Map<Socket, string>()

  /** `primary` is the server that this one has replicated until now. */
  constructor(private readonly world: World, private readonly primary?: Server) {
    this.name = `S${world.random.index(1e9)}`
    this.data = primary?.data ?? new Data(world)
  }

  info(): string {
    const keyspace = [...this.data.databases].filter(([, { database }]) => database.entries.size > 0)
    return [
      `run_id:${this.name}`,
      `server_time_usec:${microsOf(this.world)}`,
      `role:${this.isReplica ? "slave" : "master"}`,
      "maxmemory_policy:noeviction",
      `master_replid:${this.name}`,
      `master_replid2:${this.primary?.name ?? 0}`,
      ...keyspace.map(([index, { database }]) => `db${index}:keys=${database.entries.size},expires=0`),
      ""
    ].join("\r\n")
  }

  subscribersOf(channel: string): ReadonlyArray<Socket> {
    return [...this.subscriptions].flatMap(([socket, own]) =>
      own === channel && socket.state === "open" ? [socket] : []
    )
  }

  publish(channel: string, message: string): number {
    const sockets = this.subscribersOf(channel)
    for (const socket of sockets) socket.push(channel, message)
    return sockets.length
  }

  run(socket: Socket, args: ReadonlyArray<string>): Reply {
    const [name, first, keysCount] = args
    // Some managed services have this rule.
    if (name === "EVAL" && keysCount === "0") return { err: "ERR a script needs a key" }
    switch (name) {
      case "PING":
        return first ?? { ok: "PONG" }
      case "SELECT":
        if (Number(first) < 0) return { err: "ERR DB index is out of range" }
        socket.database = Number(first)
        return { ok: "OK" }
      case "CLIENT":
        return `id=1 db=${socket.database} sub=0`
      case "SUBSCRIBE":
        this.subscriptions.set(socket, String(first))
        return 1
      case "UNSUBSCRIBE":
        this.subscriptions.delete(socket)
        return 0
      default:
        return this.data.run(this, socket.database, args)
    }
  }
}
