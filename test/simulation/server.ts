/**
 * A simulated server and its faults. New connections go to the world's current primary. A former primary keeps serving
 * the processes that have not noticed the change.
 */
import type { Reply } from "../support/lua/interpreter.js"
import { isError } from "../support/lua/interpreter.js"
import * as Asked from "./asked.js"
import { Backend } from "./backend.js"
import * as Batches from "./batches.js"
import type { Connection } from "./connection.js"
import { GraceJudge } from "./graceJudge.js"
import { libraries } from "./library.js"
import type { Process } from "./process.js"
import type { CallRefusal } from "./refusals.js"
import type { World } from "./world.js"

/** A subscription, with the epoch in which the connection made it. */
interface Ear {
  readonly connection: Connection
  readonly epoch: number
}

const dayMillis = 86_400_000

const refusal = (words: string): Reply => ({ err: words })

export class Server {
  /** How far its clock is ahead of the world's. */
  offsetMillis = 20_000 * dayMillis
  /** The sum of all backward steps of its clock. */
  backMillis = 0
  isUp = true
  /** The number of the current server process, used as its run id. */
  private runs = 1
  /** The run id of the primary that this process has taken over from, or "0". */
  private former = "0"
  /** When the current server process started, by its own clock. The first one started a day before the world. */
  private startedAtMillis = this.offsetMillis - dayMillis
  private busyUntil = 0
  /** Commands that arrived while the server was busy. */
  private readonly backlog: Array<() => void> = []
  /** Until this time, the server refuses every command with the error `refusesWith`. */
  refusesUntil = 0
  refusesWith = ""
  /** Refuses some calls inside scripts. Until `fullUntil`, the server is out of memory. */
  callRefusal: CallRefusal | undefined
  fullUntil = 0
  /** A call inside the current command was refused. */
  isHalfDone = false
  /** Until this time, the server refuses outcomes for lack of memory, but accepts all other commands. */
  refusesOutcomesUntil = 0
  /** How many replicas lack its last writes. */
  private behind = 0
  /** The hashes of the cached scripts. */
  readonly scripts = new Set<string>()
  readonly backend: Backend
  grace: GraceJudge
  private readonly ears = new Map<string, Ear>()

  constructor(readonly world: World, before?: Backend) {
    this.backend = before?.copyFor(this) ?? new Backend(this)
    this.grace = new GraceJudge(this)
  }

  /** Whether this is the server that clients should use. */
  get isPrimary(): boolean {
    return this.world.server === this
  }

  private log(text: () => string): void {
    this.world.log(this.isPrimary ? "server" : "old", text)
  }

  get run(): string {
    return `${this.runs}`
  }

  info(): string {
    // Like Redis, subtract whole seconds of a clock that can step.
    const seconds = Math.floor(this.nowMillis() / 1_000) - Math.floor(this.startedAtMillis / 1_000)
    return `run_id:${this.run}\r\nuptime_in_seconds:${seconds}\r\nserver_time_usec:${this.nowMicros()}\r\n` +
      `role:master\r\nmaster_replid:${this.run}\r\nmaster_replid2:${this.former}\r\n` +
      `maxmemory:1000000\r\nmaxmemory_policy:${this.world.isVolatile ? "volatile-lru" : "noeviction"}\r\n`
  }

  /** Whether the last command ran in a grace period, which allows no new grants after a possible restart (R42). */
  get isShut(): boolean {
    return this.grace.isShut
  }

  nowMicros(): number {
    return Math.floor((this.world.now + this.offsetMillis) * 1_000)
  }

  nowMillis(): number {
    return Math.floor(this.nowMicros() / 1_000)
  }

  /** Sets the clock back. Keys that have already expired stay expired. */
  stepBack(millis: number): void {
    this.backend.expire()
    this.world.judge.onExpired(this.backend.expireIdle())
    this.world.judge.onStepBack()
    this.offsetMillis -= millis
    this.backMillis += millis
    this.log(() => `sees its clock step back by ${millis} ms`)
  }

  /** Stops executing commands for `millis`, like a paused or busy server. */
  stall(millis: number): void {
    this.busyUntil = Math.max(this.busyUntil, this.world.now + millis)
    this.world.at(this.busyUntil, () => this.catchUp())
  }

  private catchUp(): void {
    while (this.busyUntil <= this.world.now) {
      const run = this.backlog.shift()
      if (run === undefined) return
      run()
    }
  }

  /** Queues a command. The server executes commands in order of arrival. */
  arrive(run: () => void): void {
    if (!this.isUp) return
    this.backlog.push(run)
    this.catchUp()
  }

  // ------------------------------------------------------------------------------------------------- subscriptions

  isHeardBy(channel: string): boolean {
    return this.ears.has(channel)
  }

  listeners(): Iterable<string> {
    return this.ears.keys()
  }

  /** Publishes a message and returns the number of receivers. */
  publish(channel: string, text: string): number {
    const ear = this.ears.get(channel)
    if (ear === undefined) return 0
    this.log(() => `says ${text.slice(0, 100)} to ${channel}`)
    this.world.judge.onSaid(text)
    ear.connection.hear(channel, text, ear.epoch)
    return 1
  }

  private subscribe(channel: string, connection: Connection, epoch: number): void {
    this.ears.set(channel, { connection, epoch })
    this.log(() => `has ${connection.process.name} subscribed`)
  }

  private unsubscribe(channel: string): void {
    if (this.ears.delete(channel)) this.world.judge.onDeaf(channel)
  }

  /** Called when the server notices that the connection of this epoch has closed. */
  onClosed(connection: Connection, epoch: number): void {
    for (const [channel, ear] of this.ears) {
      if (ear.connection === connection && ear.epoch <= epoch) this.unsubscribe(channel)
    }
  }

  // ------------------------------------------------------------------------------------------------------ commands

  /** Executes one command atomically. */
  carryOut(command: ReadonlyArray<string>, connection: Connection, epoch: number): Reply {
    this.isHalfDone = false
    const reply = this.reply(command, connection, epoch)
    this.log(() => `carries out ${this.describe(command)}${show(reply)}`)
    if (this.isPrimary) this.world.judge.afterCommand()
    return reply
  }

  private reply(command: ReadonlyArray<string>, connection: Connection, epoch: number): Reply {
    const [name = "", text = ""] = command
    // Redis answers `INFO` even if it refuses writes.
    const isSpared = name === "INFO" && !/^(BUSY|LOADING|NOPERM)/.test(this.refusesWith)
    if (this.refusesUntil > this.world.now && !isSpared) {
      this.grace.onRefused(connection.process, command)
      return refusal(this.refusesWith)
    }
    switch (name) {
      case "PING":
        return { ok: "PONG" }
      case "INFO":
        return this.info()
      case "TIME": {
        const micros = this.nowMicros()
        return [String(Math.floor(micros / 1_000_000)), String(micros % 1_000_000)]
      }
      case "SUBSCRIBE":
        this.subscribe(text, connection, epoch)
        return 1
      case "UNSUBSCRIBE":
        this.unsubscribe(text)
        return 0
      case "EVALSHA":
        return this.scripts.has(text)
          ? this.runScript(connection.process, command)
          : refusal("NOSCRIPT No matching script. Please use EVAL.")
      case "EVAL":
        if (libraries.some(({ publish }) => text === publish)) return this.publish(command.at(-2)!, command.at(-1)!)
        this.scripts.add(Asked.scriptOf(command)!.sha)
        return this.runScript(connection.process, command)
      default:
        throw new Error(`No command is named ${name}`)
    }
  }

  onCallRefused(name: string): void {
    this.isHalfDone = true
    this.world.count("calls of scripts refused")
    this.log(() => `refuses ${name}`)
  }

  private runScript(process: Process, command: ReadonlyArray<string>): Reply {
    return Batches.isBatch(command)
      ? Batches.replyOf(Batches.partsOf(command).map((part) => this.runPart(process, part)))
      : this.runOne(process, command, (command) => this.backend.run(command))
  }

  /** Runs one part of a batch. The judge sees it as a standalone command. */
  private runPart(process: Process, part: Batches.Part): Reply {
    let reply: Reply = null
    const own = this.runOne(process, part.own, () => {
      reply = Batches.inFull(this.backend.run(part.call), 1)
      return Batches.ownReply(part, reply)
    })
    // The server refused the part without running the script.
    if (reply === null && isError(own)) reply = [String(Math.floor(this.nowMicros() / 1000)), [own.err]]
    this.world.count("requests sent together")
    if (this.isPrimary) this.world.judge.afterCommand()
    return reply
  }

  private runOne(
    process: Process,
    command: ReadonlyArray<string>,
    execute: (command: ReadonlyArray<string>) => Reply
  ): Reply {
    const play = () => {
      const reply = execute(command)
      this.grace.onScript(process, command, reply)
      return reply
    }
    const asked = Asked.parse(command)
    if (asked === undefined) return play()
    if (asked.verb === "finish" && this.refusesOutcomesUntil > this.world.now) {
      return refusal("OOM command not allowed when used memory > 'maxmemory'.")
    }
    const run = () => {
      const { cancels, retention } = this.world.flights
      const reply = retention.onCommand(this, asked, () => cancels.onCommand(this, asked, play))
      if (mayGrant.has(asked.verb)) this.grace.check(process, command)
      return reply
    }
    return this.isPrimary ? this.world.judge.onCommand(asked, run) : this.world.judge.onOldServer(this, asked, run)
  }

  describe(command: ReadonlyArray<string>): string {
    if (Batches.isBatch(command)) return Batches.partsOf(command).map(({ own }) => this.describe(own)).join(", and ")
    const asked = Asked.parse(command)
    const script = Asked.scriptOf(command)
    if (script === undefined) return command.join(" ")
    const request = asked === undefined ? [script.name, ...command.slice(3)].join(" ") : Asked.describe(asked)
    return `${request}${command[0] === "EVAL" ? ", whole" : ""}`
  }

  // ------------------------------------------------------------------------------------------------------- faults

  /** Starts a new server process, unless a replica has just taken over. */
  start(): void {
    this.isUp = true
    this.grace = new GraceJudge(this, this.world.now)
    if (this.former === "0") this.startedAtMillis = this.nowMillis()
  }

  /** Whether the replicas have all of this server's writes. */
  get isFollowed(): boolean {
    return this.isPrimary && this.isUp && this.behind === 0
  }

  /** Creates a replica that receives no writes for `millis`, and then passes it to `then`, which can promote it. */
  fallBehind(millis: number, then: (replica: Server) => void): void {
    const replica = this.replica()
    this.behind++
    this.world.after(millis, () => {
      if (this.isPrimary && this.isUp) then(replica)
      this.behind--
    })
  }

  private replica(): Server {
    return new Server(this.world, this.backend)
  }

  /** Takes over from `before`, which can keep running. `aheadMillis` is the clock offset and can be negative. */
  takeOver(before: Server, aheadMillis: number): void {
    const { judge } = this.world
    // Up to now, keys have expired by the clock of the primary, with all its steps.
    this.offsetMillis = before.offsetMillis
    if (aheadMillis < 0) {
      this.backend.expire()
      judge.onStepBack()
    }
    this.runs = before.runs + 1
    this.offsetMillis += aheadMillis
    this.former = `${before.isUp ? before.runs : before.runs - 1}`
    this.grace = new GraceJudge(this, this.world.now)
    // A promotion does not reset the uptime.
    this.startedAtMillis = this.nowMillis() - dayMillis
    this.backMillis = before.backMillis + Math.max(0, -aheadMillis)
    this.world.server = this
    judge.onDataLost(true, aheadMillis <= 0)
    this.log(() => `is a replica that lacks the last writes, ${aheadMillis} ms ahead`)
  }

  /** Stops the server process, which drops every connection. */
  stop(): void {
    this.isUp = false
    this.runs++
    this.former = "0"
    this.backlog.length = 0
    this.scripts.clear()
    for (const channel of [...this.ears.keys()]) this.unsubscribe(channel)
  }
}

/** The verbs of the scripts that can grant a lease. */
const mayGrant: ReadonlySet<string> = new Set(["acquire", "refresh", "leave", "withdraw", "lower", "revoke"])

/** Formats a reply for the trace. */
export const show = (reply: Reply): string =>
  isError(reply) ? ` => ${reply.err.split(" ")[0]}` : ` => ${JSON.stringify(reply, shortened)}`

const shortened = (_: string, value: unknown): unknown => typeof value === "string" ? value.slice(0, 80) : value
