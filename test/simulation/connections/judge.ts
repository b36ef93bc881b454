/** Checks what the library sends, believes and leaves behind. It sees only sockets, records and public results. */
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import type { Reply } from "../../support/lua/interpreter.js"
import type { Client } from "./client.js"
import type { Process } from "./process.js"
import type { Server } from "./server.js"
import type { Socket } from "./socket.js"
import type { World } from "./world.js"
import { commandTimeoutMillis } from "./world.js"

const ownReply = "R52: a reply counts only for its own request"
const verified = "R53: nothing is sent on an unverified connection"
const leaksNothing = "a closed layer leaves nothing behind"

const scriptNames = new Map(
  Object.values(Lua).flatMap((script) =>
    typeof script === "object" && "sha" in script ? [[script.sha, script.name]] : []
  )
)

/** Whether the command reads or changes a lock or a flight. The probe for the database has a key too. */
const usesData = ([name, , keys, key]: ReadonlyArray<string>): boolean =>
  (name === "EVAL" || name === "EVALSHA") && keys !== "0" && !key?.includes(":probe:")

/** Tags and tokens are numbered through all seeds of a run, so a trace leaves them out. */
const withoutTags = (text: string): string => text.replace(/\b[0-9a-f]{8}-[0-9a-f-]+|\b[0-9a-f]{32}\b/g, "…")

const show = (reply: Reply): string => withoutTags(JSON.stringify(reply).slice(0, 200)).slice(0, 80)

const describe = ([name = "", first = "", ...rest]: ReadonlyArray<string>): string =>
  name.startsWith("EVAL")
    ? `${name} ${scriptNames.get(first) ?? ""} ${rest[0] === "0" ? "" : withoutTags(rest[1] ?? "")}`
    : `${name} ${withoutTags(first)}`

export interface Grant {
  readonly process: Process
  /** The name of the call, which is also its metadata. */
  readonly call: string
  readonly key: string
  readonly fencingToken: number
  readonly calledAt: number
}

export class Judge {
  /** The sockets whose server has told the library who it is. */
  private readonly identified = new Set<Socket>()
  /** When the library got the reply to another command on a socket. */
  private readonly mismatchedAt = new Map<Socket, number>()
  /** When a socket last delivered a reply. */
  private readonly answeredAt = new Map<Socket, number>()
  /** The command that got that reply. */
  private readonly lastAnswered = new Map<Socket, string | undefined>()
  /** The socket that each process has used for data last. */
  readonly inUse = new Map<Process, Socket>()
  /** The server that has made a call the holder, by call and fence. */
  private readonly recorded = new Map<string, Server>()
  private readonly holders = new Set<{ readonly call: string; readonly key: string; readonly server: Server }>()
  /** When each process began its latest call that got a lock. */
  private readonly workedAt = new Map<Process, number>()

  constructor(private readonly world: World) {}

  /** A client gets a command. `socket` is undefined if the client has no connection that is ready. */
  onCommand({ isLent, process }: Client, socket: Socket | undefined, args: ReadonlyArray<string>): void {
    this.world.log(socket?.name ?? process.name, () => `sends ${describe(args)}`)
    const current = this.inUse.get(process)
    if (isLent && current?.isLent === false && current.state === "open") {
      this.world.violate("R54: a replaced connection gets no commands", `${process.name} sends ${args[0]}`)
    }
    if (!usesData(args)) return
    // Effect's service takes commands while it is not connected, and only its client reports a new connection (R53).
    const queues = isLent && process.driver.startsWith("Effect's service")
    const isBlind = isLent && process.driver === "Effect's service without its client"
    const problem = socket === undefined
      ? queues ? undefined : "its client is not ready"
      : this.whyUnverified(socket, isBlind)
    if (problem !== undefined) this.world.violate(verified, `${socket?.name ?? process.name}: ${problem}`)
    if (socket === undefined) return
    if (current?.isLent && !socket.isLent) this.world.count("replacements")
    this.inUse.set(process, socket)
  }

  private whyUnverified(socket: Socket, isBlind: boolean): string | undefined {
    const { database, now } = this.world
    if (!this.identified.has(socket) && !isBlind) return "its server has not been identified"
    if (socket.database !== database) return `it is in database ${socket.database}`
    if ((this.mismatchedAt.get(socket) ?? now) < now) return "its replies are out of step"
    const former = this.inUse.get(socket.process)
    if (!former?.isLent || former.state !== "open" || former.server?.data === socket.server?.data) return undefined
    // The process's clock can run fast.
    const mayBeSlow = now < (this.answeredAt.get(former) ?? 0) + 0.99 * commandTimeoutMillis
    return mayBeSlow ? `it leads to an unrelated server, and ${former.name} may only be slow` : undefined
  }

  onReply(socket: Socket, args: ReadonlyArray<string>, reply: Reply): void {
    const { now } = this.world
    this.world.log(socket.name, () => `hears of ${describe(args)} => ${show(reply)}`)
    this.answeredAt.set(socket, now)
    this.lastAnswered.set(socket, args[0])
    if (args[0] === "INFO" && String(reply).startsWith("run_id")) this.identified.add(socket)
    if (usesData(args) && Array.isArray(reply) && reply[0] !== args.at(-1) && !this.mismatchedAt.has(socket)) {
      this.world.count("replies to another command")
      this.mismatchedAt.set(socket, now)
    }
  }

  /** `holder` is the field `#1` of a record: see lock.lua. */
  onHolderRecorded(server: Server, holder: string): void {
    const fields = holder.split(" ")
    const grant = `${fields.at(-1)} ${fields[1]}`
    if (!this.recorded.has(grant)) this.recorded.set(grant, server)
  }

  /** Returns a function for the end of the hold. */
  onGrant({ call, calledAt, fencingToken, key, process }: Grant): () => void {
    const { world } = this
    world.count("grants")
    this.workedAt.set(process, Math.max(calledAt, this.workedAt.get(process) ?? 0))
    const server = this.recorded.get(`${call} ${fencingToken}`)
    if (server === undefined) {
      world.violate(ownReply, `no server has granted ${key} to ${call} with the fence ${fencingToken}`)
      return () => {}
    }
    // A server that has lost the data knows nothing of earlier holders.
    const other = [...this.holders].find((one) => one.key === key && one.server.data === server.data)
    if (other !== undefined) world.violate("G1: one holder at a time", `${other.call} and ${call} hold ${key}`)
    const holder = { call, key, server }
    this.holders.add(holder)
    return () => this.holders.delete(holder)
  }

  onResult({ name }: Process, id: string, isRight: boolean): void {
    this.world.count(`${id.split(" ")[0]} results`)
    if (!isRight) this.world.violate("a result is what the job of its id produced", `${name} for ${id}`)
  }

  /** R54: a transfer lasts from the answer to its `PING` until the next reply. */
  isTransferring(process: Process): boolean {
    const socket = this.inUse.get(process)
    return socket !== undefined && this.lastAnswered.get(socket) === "PING"
  }

  /** Whether its client has connected again unnoticed, so that the present server can look like an unrelated one. */
  hasMissedReconnect(process: Process): boolean {
    const socket = this.inUse.get(process)
    return socket !== undefined && !this.identified.has(socket)
  }

  /** A call that the process begins from now on must get its lock within this time. */
  expectRecovery(process: Process, millis: number): void {
    const { world } = this
    const since = world.now
    world.after(millis, () => {
      if ((this.workedAt.get(process) ?? -Infinity) >= since) return
      world.violate("R54: a process recovers in time", `${process.name} with ${process.driver}, within ${millis} ms`)
    })
  }

  /** The processes must still use these sockets. */
  checkKept(before: ReadonlyMap<Process, Socket>): void {
    for (const [process, socket] of before) {
      if (socket.state === "open" && this.inUse.get(process) === socket) continue
      this.world.violate("R54: a connection that is only slow is kept", `${socket.name} with ${process.driver}`)
    }
  }

  /** A client has one socket at a time, and each needs one listener. */
  onAbortListeners({ name }: Socket, count: number): void {
    if (count > 1) this.world.violate("an outage leaks nothing", `the signal of ${name} has ${count} listeners`)
  }

  /** The layers have closed, and everything that was under way has ended. */
  onEnd({ host, name, sockets }: Process): void {
    const open = sockets.filter(({ state }) => state !== "closed").map(({ name }) => name)
    if (open.length > 0) this.world.violate(leaksNothing, `${open.join(", ")} is open`)
    if (host.timers.size > 0) this.world.violate(leaksNothing, `${name} has ${host.timers.size} timers`)
  }
}
