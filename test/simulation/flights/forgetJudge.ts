/**
 * Checks R55 (read your writes): a call that starts after `forget` has returned gets the outcome of a job that started
 * after `forget` was called. And R92 (repeated forgets): once Redis is back, no process that is still open leaves a
 * result cached that began before its failed `forget`, and a repeat spares the later runs.
 */
import type { BackendError } from "../../../src/DlockError.js"
import type { Reply } from "../../support/lua/interpreter.js"
import { present } from "../library.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

const noOldResult = "R92: once Redis is back, no result from before a failed forget stays cached"

interface Call {
  readonly process: Process
  readonly id: string
  readonly calledAt: number
  /** The same time, by the clock of its process. */
  readonly localAt: number
}

/** After the faults: their last effects, an attempt that times out, the longest pause, and the next attempt. */
const repeatMillisMax = ({ scale }: World): number => 10_000 * scale

/** The store rounds its own time down, and a process rounds its estimate of that time up. */
const roundingMillis = 4

export class ForgetJudge {
  /** The failed calls that still need their repeat. */
  private readonly owed = new Set<Call>()
  /** The failed calls whose repeat Redis has confirmed. */
  private readonly repeated: Array<Call> = []
  /** The calls whose time a repeat has had. A copy of that repeat can arrive at any time. */
  private readonly sent = new Set<Call>()
  /** When the last repeat was attempted, by process name and id. */
  private readonly triedAt = new Map<string, number>()
  /** The last cached run that each repeated call was compared with. */
  private readonly compared = new Map<Call, Run>()
  private readonly returned: Array<{ readonly id: string; readonly calledAt: number; readonly returnedAt: number }> = []

  constructor(private readonly world: World) {}

  onCalled(process: Process, id: string): Call {
    this.world.log(process.name, () => `forgets ${id}`)
    return { process, id, calledAt: this.world.now, localAt: process.now() }
  }

  onReturned({ calledAt, id, process }: Call): void {
    this.world.log(process.name, () => `has forgotten ${id}`)
    this.returned.push({ id, calledAt, returnedAt: this.world.now })
  }

  onFailed(call: Call, { reason }: BackendError): void {
    this.world.count("forgets that failed")
    if (call.process.library === present && reason !== "Refused") this.owed.add(call)
  }

  /** Returns the function that takes the end of this repeat. It does the work of the earlier calls too. */
  onRepeatSent(process: Process, id: string, localAt: number): (error?: BackendError) => void {
    this.triedAt.set(`${process.name} ${id}`, this.world.now)
    this.sent.add({ process, id, localAt, calledAt: this.world.now - (process.now() - localAt) / process.rate })
    return (error) => {
      if (error !== undefined && error.reason !== "Refused") return
      this.world.log(process.name, () => `has repeated its forget of ${id}${error ? ", which is refused" : ""}`)
      for (const call of this.owed) {
        // The library's clock is rounded to nanoseconds.
        if (call.process !== process || call.id !== id || call.localAt > localAt + 0.001) continue
        this.owed.delete(call)
        this.world.count(`failed forgets whose repeat is ${error ? "refused" : "confirmed"}`)
        if (error === undefined) this.repeated.push(call)
      }
    }
  }

  /** Observes a repeat as the server executes it. */
  repeat(id: string, run: () => Reply): Reply {
    const { backend } = this.world.server
    const before = backend.flight(id)
    const reply = run()
    const after = backend.flight(id)
    if (!Array.isArray(reply) || before === undefined) return reply
    if (before.cached !== undefined) this.onMet(id, before.cached, after?.cached === undefined, "a result")
    if (before.leader && !before.isForgotten) this.onMet(id, before.leader.token, after?.isForgotten === true, "a run")
    return reply
  }

  private onMet(id: string, name: string, isForgotten: boolean, what: string): void {
    const { flights, now } = this.world
    this.world.count(`repeats that ${isForgotten ? "forget" : "spare"} ${what}`)
    const token = flights.tokens.get(name)
    if (!isForgotten || token === undefined) return
    const mayReach = (call: Call): boolean =>
      !flights.hasSoundClocks(call.process) ||
      token.joinedAt <= call.calledAt + flights.cache.clockErrorAt(call.process, call.calledAt) + roundingMillis
    if (this.sent.values().some((call) => call.id === id && mayReach(call))) return
    this.world.violate("R92: a repeated forget spares later runs", `${name}, from ${token.joinedAt}, at ${now}`)
  }

  afterStep(): void {
    const { flights, server } = this.world
    for (const call of this.repeated) {
      const run = flights.tokens.get(server.backend.flight(call.id)?.cached ?? "")?.run
      if (run === undefined || this.compared.get(call) === run) continue
      this.compared.set(call, run)
      if (run.beganAt >= call.calledAt) {
        this.world.count("cached results from after a failed forget")
      } else if (!flights.hasSoundClocks(call.process)) {
        this.world.count("cached results from before a failed forget: a failover or a step of a clock")
      } else if (run.process.library !== present && (run.acceptedAt ?? 0) >= call.calledAt) {
        this.world.count("cached results from before a failed forget: a later finish of a release")
      } else {
        this.world.violate(
          noOldResult,
          `run ${run.name} is cached, from before ${call.calledAt} in ${call.process.name}`
        )
      }
    }
  }

  checkIdle(healedAt: number): void {
    const { latencyMillisMax, members, now } = this.world
    for (const { calledAt, id, process } of this.owed) {
      const member = members.find((member) => member.process === process)
      if (member?.flights?.closed !== false || process.state !== "running") continue
      // If a round trip can exceed `commandTimeout`, Redis may never be back for this process, which must keep trying.
      const isTooFar = 2 * latencyMillisMax > member.commandTimeoutMillis
      const triedAt = isTooFar ? this.triedAt.get(`${process.name} ${id}`) ?? 0 : 0
      if (now > Math.max(calledAt, healedAt, triedAt) + repeatMillisMax(this.world)) {
        this.world.violate(noOldResult, `${process.name} has not repeated its forget of ${id} from ${calledAt}`)
      }
    }
  }

  /** When the last `forget` was called that had returned before the caller came. */
  private calledAtFor(asker: Asker): number | undefined {
    const before = this.returned.filter(({ id, returnedAt }) => id === asker.id && returnedAt < asker.arrivedAt)
    return before.length === 0 ? undefined : Math.max(...before.map((forget) => forget.calledAt))
  }

  /** A viewer has got a part, which one of these runs has produced. */
  onShown(asker: Asker, runs: ReadonlyArray<Run>): void {
    const calledAt = this.calledAtFor(asker)
    if (calledAt === undefined) return
    if (runs.some((run) => run.beganAt >= calledAt)) return this.world.count("parts from after a forget")
    // A run with a lease is without Redis only once its finish has failed.
    if (runs.some((run) => (run.token === undefined || run.endedAt !== undefined) && limitFor(asker, run))) {
      return this.world.count("parts from before a forget, without Redis")
    }
    this.world.violate(
      "R91: a viewer after forget sees no part of the forgotten run",
      `${asker.process.name} asked at ${asker.arrivedAt}, and saw run ${runs.at(-1)?.name} from before ${calledAt}`
    )
  }

  onTold(asker: Asker, run: Run): void {
    const calledAt = this.calledAtFor(asker)
    if (calledAt === undefined) return
    if (run.isPrivate) this.world.count("private outcomes after a forget")
    if (run.beganAt >= calledAt) return this.world.count("outcomes from after a forget")
    const limit = limitFor(asker, run)
    if (limit !== undefined) return this.world.count(`outcomes from before a forget: ${limit}`)
    this.world.violate(
      "R55: a call after forget gets the outcome of a later job",
      `${asker.process.name} asked at ${asker.arrivedAt}, and got run ${run.name} from before ${calledAt}`
    )
  }
}

/** The limit in R55 that applies, if any. */
const limitFor = ({ isPush, keepMillis, process, runsAlone }: Asker, run: Run): string | undefined => {
  if (run.isPrivate) return undefined
  if (run.isResumed && run.cachedMillis === 0) return "a push without keep that has lost its lease"
  if (run.process !== process) return undefined
  if (isPush && keepMillis === 0) return "a push without keep in the leader's process"
  return !run.isConfirmed && (keepMillis === 0 || runsAlone) ? "a job of the same process, without Redis" : undefined
}
