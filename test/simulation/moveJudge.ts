/**
 * Checks how a process reacts when it learns that it is connected to a different server (R41). The process must
 * immediately resend or recheck everything that the new server can have missed. Part of the judge.
 */
import { leaveItemsOf } from "../../src/internal/lease/leaseScheduler.js"
import type { Process } from "./process.js"
import type { Sent } from "./promptJudge.js"
import type { Member, World } from "./world.js"

interface Move {
  readonly run: string
  /** The commands answered before the move. Those answers do not apply to this server. */
  readonly answered: ReadonlySet<Sent>
  /** The number of leaves sent for each recently left token. */
  readonly left: ReadonlyMap<string, number>
}

export class MoveJudge {
  /** The last move of each process. */
  private readonly moves = new Map<Process, Move>()

  constructor(readonly world: World) {}

  /** Called when a process receives an INFO reply on its command connection. */
  onInfo(process: Process, reply: unknown): void {
    const run = /run_id:(\S+)/.exec(String(reply))?.[1]
    const before = this.moves.get(process)
    if (run === undefined || run === before?.run) return
    const { flights, judge, prompt } = this.world
    const left = new Map([...judge.leftLately(process), ...flights.leftLately(process)])
    const move: Move = { run, answered: prompt.answered(), left }
    this.moves.set(process, move)
    if (before !== undefined) this.checkLater(process, move)
  }

  /** Checks that no subscriber is still on an old primary. Valid only after a long time without faults. */
  checkMessages(): void {
    for (const { commandTimeoutMillis, engine, process, pubSub } of this.world.members) {
      // If the handshake takes longer than the command timeout, the process abandons every new connection.
      if (engine?.closed !== false || commandTimeoutMillis < 5 * this.world.latencyMillisMax) continue
      if (process.state !== "dead" && pubSub.isAstray) {
        this.world.violate("R41: messages come from the server that answers", process.name)
      }
    }
  }

  private checkLater(process: Process, move: Move): void {
    // Allows for one timer and the work queued behind it.
    const slackMillis = this.world.hadLateTimers ? 200 : 10
    this.world.after(slackMillis, () => {
      const { members, now } = this.world
      const member = members.find((one) => one.process === process)
      if (process.state === "dead" || member === undefined || this.moves.get(process) !== move) return
      // After a pause, the process handles its backlog one event at a time.
      if (process.state === "paused" || now < process.runsSince + slackMillis) return this.checkLater(process, move)
      this.world.count("moves to another server")
      this.checkAsked(member, move)
      this.checkLeft(member, move)
    })
  }

  private checkAsked({ engine, flights }: Member, { answered }: Move): void {
    const leases = [...engine?.scheduler.leases.values() ?? []].filter(({ state }) =>
      state._tag === "Held" || state._tag === "Waiting"
    )
    const tokens = [
      ...leases.flatMap(leaveItemsOf).map(({ token }) => token),
      ...Array.from(flights?.byToken ?? [], ([token]) => token)
    ]
    for (const token of tokens) {
      const sent = this.world.prompt.lastSent(token)
      if (sent && answered.has(sent)) this.world.violate("R41: another server is asked about everything at once", token)
    }
  }

  /** Checks that recent leaves are sent again. A new server that missed a leave still has the token. */
  private checkLeft({ engine, flights, redis }: Member, { left, run }: Move): void {
    const { judge, server } = this.world
    if (engine?.closed !== false || flights?.closed || redis.isAstray || server.run !== run) return
    // The process has forgotten tokens that survive only because the server's clock was set back.
    const aliveAfter = server.nowMillis() + server.backMillis
    for (const [token, { id, leaves }] of this.world.flights.tokens) {
      const leader = left.get(token) === leaves ? server.backend.flight(id)?.leader : undefined
      if (leader?.token === token && leader.ends > aliveAfter) {
        this.world.violate("R41: what was left lately is left again", `${token} of ${id}`)
      }
    }
    for (const name of server.backend.lockNames()) {
      const { holders, waiters } = server.backend.lock(name)!
      for (const [token, { until }] of [...holders, ...waiters]) {
        if (until > aliveAfter && left.has(token) && left.get(token) === judge.tokens.get(token)?.leaves) {
          this.world.violate("R41: what was left lately is left again", `${token} of ${name}`)
        }
      }
    }
  }
}
