/** The data of a simulated server: runs the shipped scripts on an in-memory Redis. The judge inspects its keys. */
import * as Key from "../../src/internal/port/key.js"
import type { Entry } from "../support/lua/database.js"
import type { Reply } from "../support/lua/interpreter.js"
import { Redis, toBytes, toText } from "../support/lua/redis.js"
import { isTagged, parseKey, scriptOf } from "./asked.js"
import type { Server } from "./server.js"

/** A parsed Redis key: the lock or flight that it belongs to, and the part that it stores. */
export interface RedisKey {
  readonly kind: Key.Kind
  readonly key: string
  readonly part: string
}

export interface HolderView {
  readonly permits: number
  /** The end of the lease including its delay, or the key's expiry if that is earlier. In server time. */
  readonly until: number
  /** The part of `until` that is the delay (R48). */
  readonly delayMillis: number
  readonly fence: number
  readonly inbox: string
  /** The lease is only a reservation: no process works under it any more. */
  readonly isKept: boolean
  /** The part of the lock (one of its Redis keys) that records this holder's permits. */
  readonly part?: string
}

/** `LOST` in lock.lua. */
const allPermits = 1e12

export interface WaiterView {
  readonly permits: number
  readonly until: number
  readonly queued: boolean
}

export interface LockView {
  readonly limit: number
  /** Undefined while an eviction has made the count unreliable. */
  readonly used: number | undefined
  readonly holders: ReadonlyMap<string, HolderView>
  /** Holders whose entries were evicted. Only their expiry times are known. */
  readonly bare?: ReadonlyMap<string, number>
  /** In order of arrival. */
  readonly waiters: ReadonlyMap<string, WaiterView>
  readonly tombstones: ReadonlyMap<string, number>
}

export interface FlightView {
  readonly leader: { readonly token: string; readonly ends: number } | undefined
  /** The end of the liveness of each follower. */
  readonly followers: ReadonlyMap<string, number>
  readonly hasEntry: (token: string) => boolean
  /** The token whose outcome is cached. */
  readonly cached: string | undefined
  /** Whether a `forget` has marked the leader's run. */
  readonly isForgotten: boolean
  /** The number of stored payloads. */
  readonly payloads: number
  readonly hasOutcomeFor: (follower: string) => boolean
  /** Tokens whose finish was accepted. */
  readonly done: { readonly has: (token: string) => boolean }
}

const inText = (reply: Reply): Reply =>
  typeof reply === "string"
    ? toText(reply)
    : Array.isArray(reply)
    ? reply.map(inText)
    : typeof reply === "object" && reply !== null && "err" in reply
    ? { err: toText(reply.err) }
    : reply

/**
 * Decodes a JSON reply. A reply that can carry a payload is already a list. Lua has only tables and encodes an empty
 * one as an object.
 */
const listed = (reply: Reply): Reply =>
  typeof reply === "string" && reply.startsWith("[")
    ? JSON.parse(reply, (_, value) => typeof value === "object" && Object.keys(value).length === 0 ? [] : value)
    : reply

/** The scores at which two ranges of the `order` key begin: `LEASES` and `ASIDE` in lock.lua. */
const [leases, aside] = [4e15, 6e15]

/** The key in which processes record how long they have observed a server. */
const serverKey = "dlock:server"

/** The keys that belong to no lock or flight. */
const commonKeys = new Set([serverKey, "dlock:highwater", "dlock:highwater:pins"])

const partsOfFlights = ["state", "followers", "marks", "outcomes"] as const

export class Backend {
  readonly redis: Redis
  /** Maps the key prefix of a lock or flight to its name. `locks` and `flights` map back to the prefix. */
  private readonly names = new Map<string, string>()
  private readonly locks = new Map<string, string>()
  private readonly flights = new Map<string, string>()
  /** Caches the view of each lock until one of its keys changes or expires. */
  private readonly views = new Map<string, { readonly view: LockView; readonly until: number }>()

  /** The number of Redis calls that the current script has made. */
  private calls = 0
  /**
   * Keys without an expiry, created by a script that stopped halfway. The next command for the same lock or flight sets
   * the expiry (R44).
   */
  private readonly unbounded = new Set<string>()
  /** The key prefixes of locks whose `order` key was evicted. */
  private readonly orderless = new Set<string>()
  private spoiled: { readonly key: string; readonly entry: Entry | undefined } | undefined

  constructor(readonly server: Server) {
    this.redis = new Redis({
      micros: () => server.nowMicros(),
      info: () => server.info(),
      receivers: (channel) => Number(server.isHeardBy(channel)),
      publish: (channel, message) => Number(server.publish(channel, toText(message))),
      onChange: (key) => this.onChange(key),
      onRefused: (name) => server.onCallRefused(name)
    })
    this.redis.guard = (name, command, [, key]) => {
      const { callRefusal } = server
      if (!callRefusal?.isRefused(name, command, ++this.calls)) return undefined
      // Without HSCAN a script cannot recognize another program's hash, so R8 does not cover that case.
      return name === "HSCAN" && key === this.spoiled?.key ? undefined : callRefusal.words
    }
  }

  /** Replaces the state of a lock or flight with another program's key. `unspoil` restores the original. */
  spoil(thing: { readonly kind: Key.Kind; readonly key: string }): void {
    const key = `${Key.redisName("dlock", thing.kind, thing.key)}:${thing.kind === "flight" ? "state" : "fence"}`
    this.spoiled = { key, entry: this.redis.database.get(key) }
    this.redis.database.set(key, new Map([["name", "foreign"]]), Infinity)
  }

  unspoil(): void {
    if (this.spoiled === undefined) return
    const { entry, key } = this.spoiled
    this.spoiled = undefined
    this.redis.database.delete(key)
    if (entry !== undefined) this.redis.database.set(key, entry.value, entry.expiresAt)
  }

  /** Calls `run` with the foreign key temporarily removed. */
  private unspoiled<A>(run: () => A): A {
    const key = this.spoiled?.key
    this.unspoil()
    const result = run()
    if (key !== undefined) this.spoil(parseKey(key))
    return result
  }

  private nameOf(redisKey: string): string {
    const base = redisKey.slice(0, redisKey.lastIndexOf(":"))
    return this.names.get(base) ?? this.learn(redisKey, base)
  }

  private onChange(redisKey: string): void {
    if (commonKeys.has(redisKey)) return
    this.views.delete(this.nameOf(redisKey))
  }

  private learn(redisKey: string, base: string): string {
    const { key, kind } = parseKey(redisKey)
    const name = `${kind}:${key}`
    this.names.set(base, name)
    if (kind === "flight") this.flights.set(key, base)
    else this.locks.set(name, base)
    return name
  }

  /** Runs a script command. The caller checks whether the server has the script cached. */
  run(command: ReadonlyArray<string>): Reply {
    this.calls = 0
    this.redis.isFull = this.server.fullUntil > this.server.world.now
    const reply = listed(inText(this.redis.call("EVAL", scriptOf(command)!.lua, ...command.slice(2).map(toBytes))))
    // Its callers would take this for a refusal of the server, which they must tolerate.
    const mistake = /attempt(ed)? to \w+[^"]*/.exec(
      JSON.stringify(reply, (_, value) => value?.length > 1_000 ? "" : value)
    )
    if (mistake !== null && isTagged(command)) this.server.world.violate("a script has no error of its own", mistake[0])
    if (this.server.isHalfDone) {
      for (const [key, { expiresAt }] of this.redis.database.entries) {
        if (expiresAt === Infinity) this.unbounded.add(key)
      }
    }
    return reply
  }

  lockNames(): Iterable<string> {
    return this.locks.keys()
  }

  lock(name: string): LockView | undefined {
    const base = this.locks.get(name)
    if (base === undefined) return undefined
    const known = this.views.get(name)
    if (known !== undefined && known.until > this.server.nowMillis()) return known.view
    const read = this.read(base)
    this.views.set(name, read)
    return read.view
  }

  /** The library's entry at a key, even while a foreign key replaces it. */
  private entryAt(key: string): Entry | undefined {
    if (key !== this.spoiled?.key) return this.redis.database.get(key)
    const { entry } = this.spoiled
    return entry !== undefined && entry.expiresAt > this.server.nowMillis() ? entry : undefined
  }

  private read(base: string): { readonly view: LockView; readonly until: number } {
    const [record, order] = ["fence", "order"].map((part) => this.entryAt(`${base}:${part}`))
    const fields = record?.value instanceof Map ? record.value : new Map<string, string>()
    const scores: ReadonlyMap<string, number> =
      order !== undefined && typeof order.value !== "string" && "scores" in order.value ? order.value.scores : new Map()
    const [, , others = 0, limit = 1, , , , holder] = fields.get("#")?.split(" ") ?? []
    const first = fields.has("#1") ? holder : undefined
    const holders = new Map<string, HolderView>()
    const waiters: Array<readonly [string, WaiterView, number]> = []
    const tombstones = new Map<string, number>()
    for (const [token, entry] of fields) {
      const match = /^(\w) (\d+) (\d+) (\d+) \d+ \d\+?(\d*) (\S+) /.exec(token === "#1" ? `h ${entry}` : entry)
      // Skip the entry that the first holder had as a waiter.
      if (token === first || match === null) continue
      const [, kind, ends, number, permits, delay, inbox] = match
      const score = scores.get(token) ?? 0
      const until = Math.min(Number(ends), record!.expiresAt)
      if (kind === "x") tombstones.set(token, until)
      else if (token === "#1" || kind === "h" && score >= leases) {
        holders.set(token === "#1" ? first! : token, {
          permits: Number(permits),
          until,
          delayMillis: Number(delay),
          fence: Number(number),
          inbox: inbox!,
          isKept: inbox === "-",
          part: token === "#1" ? "fence" : "order"
        })
      } else if (kind === "w") {
        const queued = score > 0 && score < leases
        waiters.push([token, { permits: Number(permits), until, queued }, Number(number)])
      }
    }
    waiters.sort(([, , a], [, , b]) => a - b)
    const bare = [...scores].filter(([token, score]) => !fields.has(token) && score >= leases && score < aside)
    const view: LockView = {
      limit: Number(limit),
      // R46: after an eviction, the record can count permits that no token holds, until the next script corrects it. A
      // script that stops halfway leaves it in that state.
      used: bare.length > 0 || this.orderless.has(base) || Number(others) === allPermits
        ? undefined
        : Number(others) + (holders.get(first ?? "")?.permits ?? 0),
      holders,
      bare: new Map(bare.map(([token, score]) => [token, score - leases])),
      waiters: new Map(waiters.map(([token, view]) => [token, view])),
      tombstones
    }
    return { view, until: Math.min(record?.expiresAt ?? Infinity, order?.expiresAt ?? Infinity) }
  }

  flight(id: string): FlightView | undefined {
    const base = this.flights.get(id)
    if (base === undefined) return undefined
    const [state, followers, , outcomes] = partsOfFlights.map((part) => this.entryAt(`${base}:${part}`)?.value)
    const fields = state instanceof Map ? state : new Map<string, string>()
    const payloads = outcomes instanceof Map ? outcomes : new Map<string, string>()
    const token = fields.get("#leader")
    return {
      leader: token === undefined ? undefined : { token, ends: Number(fields.get("#ends") ?? 0) },
      followers: followers !== undefined && typeof followers !== "string" && "scores" in followers
        ? followers.scores
        : new Map(),
      hasEntry: (token) => fields.has(token),
      cached: fields.get("#kept"),
      isForgotten: token !== undefined && fields.get("#unkept") === token,
      payloads: payloads.size,
      hasOutcomeFor: (follower) => payloads.has(/^o \d+ \d+ (.*)$/.exec(fields.get(follower) ?? "")?.[1] ?? ""),
      done: { has: (token) => fields.get(token)?.startsWith("d ") === true }
    }
  }

  flightsLeft(): ReadonlyArray<string> {
    const { database } = this.redis
    return [...database.entries.keys()].filter((key) => {
      const entry = key.includes(":flight:") ? database.get(key) : undefined
      return entry !== undefined && !(entry.expiresAt === Infinity && this.unbounded.has(key))
    })
  }

  keys(): ReadonlyArray<string> {
    const { database } = this.redis
    return [...database.entries.keys()].filter((key) =>
      key !== this.spoiled?.key && !commonKeys.has(key) && database.get(key) !== undefined
    )
  }

  /** The tick in the record of the cron job. */
  cronTick(): number | undefined {
    const record = this.entryAt(this.keys().find((key) => key.endsWith(":cron")) ?? "")?.value
    return record instanceof Map ? Number(record.get("tick")) : undefined
  }

  expire(): void {
    const { database } = this.redis
    for (const key of [...database.entries.keys()]) database.get(key)
  }

  /** Lets two minutes pass for the locks that have no entries. Returns the names of those that have expired. */
  expireIdle(): ReadonlyArray<string> {
    const { database } = this.redis
    return [...this.locks].flatMap(([name, base]) => {
      const record = database.get(`${base}:fence`)
      const isIdle = record?.value instanceof Map && record.value.size === 1 && !database.get(`${base}:order`)
      if (!isIdle || record.expiresAt > this.server.nowMillis() + 120_000) return []
      database.delete(`${base}:fence`)
      return [name]
    })
  }

  evict(redisKey: string): void {
    this.redis.database.delete(redisKey)
    if (redisKey.endsWith(":order")) this.orderless.add(redisKey.slice(0, -":order".length))
  }

  /** Whether a `volatile-*` policy may evict the key. */
  hasExpiry(redisKey: string): boolean {
    return (this.entryAt(redisKey)?.expiresAt ?? Infinity) < Infinity
  }

  /** The Redis keys of a lock. */
  keysOf(name: string): ReadonlyArray<string> {
    return ["fence", "order"].map((part) => `${this.locks.get(name)}:${part}`)
  }

  hasNote(): boolean {
    return this.redis.database.get(serverKey) !== undefined
  }

  beWatched(): void {
    this.redis.call("HSET", serverKey, "age", `${this.server.run} 0 mark 999999999`)
  }

  copyFor(replica: Server): Backend {
    const copy = new Backend(replica)
    this.unspoiled(() => this.redis.database.copyTo(copy.redis.database))
    for (const key of this.unbounded) copy.unbounded.add(key)
    for (const base of this.orderless) copy.orderless.add(base)
    return copy
  }

  clear(): void {
    this.unspoiled(() => this.redis.database.clear())
  }
}
