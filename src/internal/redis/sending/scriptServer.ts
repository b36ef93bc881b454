/** What the process knows about the server that runs its scripts, and the commands that follow from that. */
import type { Command } from "../connection/call.js"
import { needsOneSlot, slotUnassigned } from "../connection/classify.js"
import type { Failure } from "../connection/classify.js"
import * as Tags from "../connection/tags.js"
import type { Client } from "../driver/driver.js"
import { keyOn } from "../driver/driver.js"
import type { Server } from "../driver/server.js"
import type { Script } from "../lua/script.js"
import type { Reply } from "./delayWatch.js"
import type { HighWaterKeys } from "./highWater.js"
import type { ServerClock } from "./serverClock.js"
import { passedAtLeast } from "./serverClock.js"

type AnyScript = Script<never, unknown>

export interface Options {
  readonly clock: ServerClock
  /** The monotonic time of this process. */
  readonly now: () => number
  readonly onReply: (reply: Reply) => void
  /** See `Link.epoch`. */
  readonly epoch: () => number
  readonly isClusterNode: boolean
  /** What the server has said about itself, in its answer to `INFO`. */
  readonly identity: () => Pick<Server, "isClustered"> | undefined
  readonly highWater: HighWaterKeys | undefined
  /** R86 (pins): whether scripts pin, whether keys may still be pinned, and the policy by which the server evicts. */
  readonly pins: () => { readonly isOn: boolean; readonly mayRemain: boolean; readonly evictsBy: string | undefined }
  /** R42 (restart grace): adds how long the server was watched to a command. */
  readonly addGrace: (keys: Array<string>, args: Array<string | number>) => void
  /** With a caller's cluster client: its connection to this server, while it has one. */
  readonly clientOfServer?: (() => Client | undefined) | undefined
}

export class ScriptServer {
  /** For each hash, the epoch in which the text of the script was sent. */
  private readonly sentIn = new Map<string, number>()
  private hasRefusedSlots = false

  constructor(private readonly options: Options) {}

  /** Whether the server is known to require that all keys of a command are in one slot. */
  get needsOneSlot(): boolean {
    return this.options.isClusterNode || this.hasRefusedSlots
  }

  /**
   * Whether only requests with the same hash tag may share a command (R51, batching). A server that has not identified
   * itself may be a proxy, which sends a script to the shard of its first key without checking the others.
   */
  get separatesHashTags(): boolean {
    return this.needsOneSlot || this.options.identity() === undefined
  }

  /** R65 (the high-water mark): a quorum has no mark, and a proxy can move a key away from it. */
  get keepsMarkBesideKeys(): boolean {
    return this.options.highWater !== undefined && (this.isClustered || !this.separatesHashTags)
  }

  private get isClustered(): boolean {
    return this.options.isClusterNode || this.options.identity()?.isClustered === true
  }

  get isClockKnown(): boolean {
    return this.options.clock.synchronized()
  }

  /**
   * The latest time that its clock can show at a local time, or 0 while that clock is unknown. The server then refuses
   * a request as late, and its reply has the time (R3, late requests).
   */
  millisAt(localMillis: number): number {
    return this.isClockKnown ? this.options.clock.atMost(localMillis) : 0
  }

  /** The least time that has passed on its clock since a local time. */
  millisSince(localMillis: number): number {
    return passedAtLeast(this.options.now() - localMillis)
  }

  /** Learns the server's time from a reply that has just arrived. Returns how long the round trip took. */
  onReply(serverMillis: number, sentAt: number, requests = 1): number {
    const now = this.options.now()
    this.options.clock.learn(serverMillis, sentAt, now)
    const serverExpectedMillis = this.millisAt(sentAt)
    this.options.onReply({ requests, isOverdue: false, sentAt, receivedAt: now, serverMillis, serverExpectedMillis })
    return now - sentAt
  }

  /** R76 (backpressure): if all calls time out, only such replies show that the server is overloaded, and not down. */
  onOverdueReply(serverMillis: number, sentAt: number): void {
    if (!this.isClockKnown) return
    const [receivedAt, serverExpectedMillis] = [this.options.now(), this.millisAt(sentAt)]
    this.options.onReply({ requests: 0, isOverdue: true, sentAt, receivedAt, serverMillis, serverExpectedMillis })
  }

  onFailure(failure: Failure): void {
    this.hasRefusedSlots ||= needsOneSlot(failure)
  }

  /**
   * Sends the text of a script the first time on each connection, and its hash from then on. A hash that the server
   * does not know costs a second round trip, in which later commands overtake this one (R51, batching).
   */
  command(script: AnyScript, keys: Array<string>, args: Array<string | number>): Command {
    const { options, sentIn } = this
    if (script.usesHighWater) args.push(this.highWaterFor(keys[0]))
    if (script.obeysGrace) options.addGrace(keys, args)
    const epoch = options.epoch()
    const isKnown = sentIn.get(script.sha) === epoch
    if (!isKnown) sentIn.set(script.sha, epoch)
    // `defineCommand` would add a method to a client that may belong to the caller.
    const send = (client: Client, tag: string, names = keys) =>
      isKnown
        ? client.evalsha(script.sha, keys.length, ...names, ...args, tag)
        : client.eval(Tags.wrap(script.lua), keys.length, ...names, ...args, tag)
    // R42 (restart grace): a cluster client would follow a redirection, and the process would watch the wrong server.
    const clientOfServer = script.name === "age" ? options.clientOfServer : undefined
    return {
      isTagged: true,
      args,
      hasLongReply: longReplies.has(script.name),
      locate: script.locate,
      recoversFrom: this.forgetScriptsIfMissing,
      send: clientOfServer === undefined ? send : (cluster, tag) => {
        const server = clientOfServer()
        if (server === undefined) return Promise.reject(slotUnassigned.cause)
        return send(server, tag, keys.map((key) => keyOn(server, cluster, key)))
      }
    }
  }

  /**
   * R65 (the high-water mark): names the mark that stands for a key, in the form that highWater.lua reads. Where
   * records must keep their day, scripts only read what other connections have left in it.
   */
  private highWaterFor(key = ""): string {
    const { highWater, pins } = this.options
    if (highWater === undefined) return "highwater"
    const { evictsBy, isOn, mayRemain } = pins()
    // Without pins, `volatile-ttl` would evict held locks before anything else.
    const keepsDay = !this.keepsMarkBesideKeys || evictsBy === "volatile-ttl"
    const mode = isOn ? "rp" : mayRemain ? (keepsDay ? "s" : "rs") : keepsDay ? "r" : "rw"
    return `highwater ${mode} ${this.isClustered ? highWater.beside(key) : highWater.ofServer}`
  }

  /** A server that has forgotten one script has probably forgotten all. */
  private readonly forgetScriptsIfMissing = (error: unknown): boolean => {
    const isMissing = error instanceof Error && error.message.startsWith("NOSCRIPT")
    if (isMissing) this.sentIn.clear()
    return isMissing
  }
}

/** The scripts whose replies can contain outcomes of jobs, or all holders of a key. */
const longReplies = new Set(["fetch", "fetchCached", "join", "look", "refreshFlights", "runFlights", "runReads"])

/** R79 (slow start): the renewals of shared jobs must not wait. */
export const mayBePaced = ({ name }: AnyScript): boolean => longReplies.has(name) && name !== "refreshFlights"
