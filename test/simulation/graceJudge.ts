/**
 * Judges the grace of one server process (G117, R42). After a restart or a failover, no script may grant for a whole
 * grace. By default, only the exceptions of docs/guarantees.md apply, and then the lost leases no longer count.
 */
import type { Reply } from "../support/lua/interpreter.js"
import { isError } from "../support/lua/interpreter.js"
import { scriptOf } from "./asked.js"
import type { Process } from "./process.js"
import type { Server } from "./server.js"

/** What a script was told about the grace, in the form that grace.lua reads. */
const graceArgument = /^grace (\d+) (\d+) (\w*) \w* \w* \S*$/

export class GraceJudge {
  /** Whether the last script that can grant ran in a grace. */
  isShut = false
  /** Whether the data shows that this server has replaced another. */
  private hasEvidence: boolean
  /** A step of the clock has shortened the grace for the processes that read its start afterwards. */
  private hasStepped = false
  /** The new processes that have found no evidence. To them, this is a first start. */
  private readonly newcomers = new Set<Process>()
  /** The processes that have sent a script for another server, or for none. */
  private readonly strangers = new Set<Process>()

  /** `replacedAt` is by the world's clock, and `undefined` for the first server. */
  constructor(private readonly server: Server, private readonly replacedAt?: number) {
    this.hasEvidence = replacedAt !== undefined && server.backend.hasNote()
  }

  onFlush(): void {
    this.hasEvidence = false
  }

  onStepForward(): void {
    this.hasStepped = true
  }

  /** Call it after each script. */
  onScript(process: Process, command: ReadonlyArray<string>, reply: Reply): void {
    const { name, obeysGrace } = scriptOf(command)!
    if (name === "age") return this.onPoll(process, command, reply)
    if (!obeysGrace) return
    const { run, world } = this.server
    const [, grace = 0, over = 0, watched = run] = graceArgument.exec(command.at(-1)!) ?? []
    const isRunning = Number(over) < Number(grace)
    this.isShut = watched !== run || isRunning
    if (watched !== run) this.strangers.add(process)
    else if (isRunning && world.hasDefaultGrace && this.replacedAt === undefined) {
      world.violate("G117: nobody waits for a server that has replaced none", process.name)
    }
  }

  private onPoll(process: Process, command: ReadonlyArray<string>, reply: Reply): void {
    const { isHalfDone, run, world } = this.server
    const known = command[3 + Number(command[2])]
    if (isError(reply) || isHalfDone) world.unwatching.add(process)
    if (isError(reply)) return
    this.strangers.delete(process)
    if (known !== "" && known !== run) this.hasEvidence ||= !isHalfDone
    else if (known === "" && !this.hasEvidence) this.newcomers.add(process)
  }

  /** The server refuses a whole command. That says something about `age` only if other scripts have run. */
  onRefused(process: Process, command: ReadonlyArray<string>): void {
    const { refusesWith, world } = this.server
    const watches = command[0] === "INFO" || scriptOf(command)?.name === "age" && this.strangers.has(process)
    if (watches && refusesWith.startsWith("NOPERM")) world.unwatching.add(process)
  }

  /** Call it after a script that can grant. */
  check(process: Process, command: ReadonlyArray<string>): void {
    const { world } = this.server
    const millis = world.now - (this.replacedAt ?? -Infinity)
    if (world.graceMillis === undefined || millis >= world.graceMillis) return
    if (this.isShut) return world.hasDefaultGrace ? world.count("scripts in a default grace") : undefined
    const excuse = world.hasDefaultGrace ? this.excuseOf(process, command) : undefined
    if (excuse === undefined) {
      return world.violate("the grace is as long as promised", `for ${process.name}, it ended after ${millis} ms`)
    }
    world.count(`no grace: ${excuse}`)
    world.judge.onGraceMissed()
  }

  private excuseOf(process: Process, command: ReadonlyArray<string>): string | undefined {
    if (this.newcomers.has(process)) return "a new process is first on an empty server"
    if (this.hasStepped) return "the clock has stepped"
    const isUnwatched = this.server.world.unwatching.has(process) && !graceArgument.test(command.at(-1)!)
    return isUnwatched ? "the server cannot be watched" : undefined
  }
}
