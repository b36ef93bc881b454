/**
 * A TCP proxy on 127.0.0.1 that injects network faults between clients and one Redis: half-open and one-way
 * connections, cuts around a reply, latency, low bandwidth, resets and refusals. A fault applies to all connections, or to those that
 * match a filter. The proxy does not parse the protocol: it treats each chunk from a socket as one request.
 */
import { once } from "node:events"
import * as net from "node:net"
import type { Rule } from "./proxyConnection.js"
import { Connection } from "./proxyConnection.js"

/** Matches a chunk from a client: by contained text (ASCII, case-insensitive), contained bytes, or a predicate. */
export type Pattern = string | Buffer | ((chunk: Buffer) => boolean)

/** How stalled connections recover. By default both sides are reset, and the held bytes are lost. */
export interface HealOptions {
  /** Delivers the held bytes late and continues. This includes bytes from clients that have died since. */
  readonly deliver?: boolean | undefined
  /** Leaves the connections dead forever, with no FIN or RST. Only new connections work. */
  readonly leaveDead?: boolean | undefined
}

/** Faults for all connections or for a subset. A lasting fault applies to current and future connections. */
export interface Faults {
  /** The number of live connections: accepted, and not ended or closed by the client or the proxy. */
  readonly connections: () => number
  /** Half-open: keeps accepting and reading, but silently forwards nothing in either direction. */
  readonly stall: () => void
  /** Stalls only the direction from client to server. */
  readonly stallUp: () => void
  /** Stalls only the direction from server to client. */
  readonly stallDown: () => void
  /** Ends a stall. */
  readonly heal: (options?: HealOptions) => void
  /** Adds latency in each direction to bytes that arrive from now on, and preserves their order. Zero turns it off. */
  readonly delay: (millis: number) => void
  /** Limits each direction of each connection to that many bytes a second. `Infinity` turns it off. */
  readonly throttle: (bytesPerSecond: number) => void
  /** Closes new connections at once. On a filter: each connection when it first matches, before that chunk is sent. */
  readonly refuse: () => void
  /** Ends a refusal. */
  readonly accept: () => void
  /** Resets the current connections (RST), or closes them gracefully (FIN). */
  readonly killAll: (options?: { readonly fin?: boolean | undefined }) => void
  /**
   * Cuts one connection at the next matching chunk from a client. When the promise resolves, the server has received
   * and executed the chunk, or is gone. "request-forwarded": the client receives no more bytes, and is cut once the
   * server has executed the chunk. "mid-reply": the client receives the next byte from the server, and is then cut.
   */
  readonly cutAfter: (pattern: Pattern, when: "request-forwarded" | "mid-reply") => Promise<void>
}

/** A running proxy. */
export interface Proxy extends Faults {
  readonly port: number
  readonly url: string
  /** Sends new connections to another port of 127.0.0.1. */
  readonly retarget: (port: number) => void
  /** The number of connections accepted so far, including refused ones. */
  readonly totalConnections: () => number
  /** Faults for each connection that sends a matching chunk after this call. They apply from that chunk on. */
  readonly filter: (pattern: Pattern) => Faults
  /** Faults for the connections that have ever sent a SUBSCRIBE, PSUBSCRIBE or SSUBSCRIBE. */
  readonly onlySubscribers: () => Faults
  /** Destroys all connections and stops listening. A pending `cutAfter` rejects. */
  readonly close: () => Promise<void>
}

const matcher = (pattern: Pattern): (chunk: Buffer) => boolean => {
  if (typeof pattern === "function") return pattern
  if (typeof pattern !== "string") return (chunk) => chunk.includes(pattern)
  const text = pattern.toLowerCase()
  return (chunk) => chunk.toString("latin1").toLowerCase().includes(text)
}

const makeRule = (members: Set<Connection> | "all", matches: (chunk: Buffer) => boolean): Rule => ({
  matches,
  members,
  cuts: [],
  holdsUp: false,
  holdsDown: false,
  refuses: false,
  delayMillis: 0,
  bytesPerSecond: Infinity
})

const makeFaults = (rule: Rule, live: Set<Connection>): Faults => {
  const mine = () => [...live].filter((connection) => connection.mine().includes(rule))
  return {
    connections: () => mine().filter((connection) => connection.isLive).length,
    stall: () => {
      rule.holdsUp = rule.holdsDown = true
    },
    stallUp: () => {
      rule.holdsUp = true
    },
    stallDown: () => {
      rule.holdsDown = true
    },
    heal: ({ deliver = false, leaveDead = false } = {}) => {
      if (!rule.holdsUp && !rule.holdsDown) return
      rule.holdsUp = rule.holdsDown = false
      for (const connection of mine()) {
        if (leaveDead) connection.isDead = true
        else if (deliver) connection.pump()
        else if (!connection.isDead) connection.close("reset")
      }
    },
    delay: (millis) => {
      rule.delayMillis = millis
    },
    throttle: (bytesPerSecond) => {
      rule.bytesPerSecond = bytesPerSecond
    },
    refuse: () => {
      rule.refuses = true
    },
    accept: () => {
      rule.refuses = false
    },
    killAll: ({ fin = false } = {}) => {
      for (const connection of mine()) connection.close(fin ? "fin" : "reset")
    },
    cutAfter: (pattern, when) => {
      const cut = new Promise<void>((done, failed) => {
        rule.cuts.push({ matches: matcher(pattern), when, done, failed })
      })
      cut.catch(() => {}) // the caller need not await the cut
      return cut
    }
  }
}

/** Starts a proxy in front of a port of 127.0.0.1. Without faults it is transparent, half-closes included. */
export const startProxy = async (targetPort: number): Promise<Proxy> => {
  const live = new Set<Connection>()
  let total = 0
  let target = targetPort
  const all = makeRule("all", () => true)
  const subscribers = makeRule(new Set(), (chunk) => /\r\n[ps]?subscribe\r\n/i.test(chunk.toString("latin1")))
  const rules = [all, subscribers]

  const listener = net.createServer({ allowHalfOpen: true }, (client) => {
    total++
    if (all.refuses) {
      client.on("error", () => {})
      client.destroy()
      return
    }
    const server = net.connect({ port: target, host: "127.0.0.1", allowHalfOpen: true })
    live.add(
      new Connection(client, server, rules, (self) => {
        live.delete(self)
        for (const { members } of rules) if (members !== "all") members.delete(self)
      })
    )
  })
  listener.listen({ port: 0, host: "127.0.0.1" })
  await once(listener, "listening")
  const { port } = listener.address() as net.AddressInfo

  return {
    ...makeFaults(all, live),
    port,
    url: `redis://127.0.0.1:${port}`,
    retarget: (port) => {
      target = port
    },
    totalConnections: () => total,
    filter: (pattern) => {
      const rule = makeRule(new Set(), matcher(pattern))
      rules.push(rule)
      return makeFaults(rule, live)
    },
    onlySubscribers: () => makeFaults(subscribers, live),
    close: async () => {
      for (const { cuts } of rules) for (const cut of cuts) cut.failed(new Error("The proxy closed before the cut"))
      for (const connection of live) connection.close("reset")
      if (listener.listening) await new Promise((resolve) => listener.close(resolve))
    }
  }
}
