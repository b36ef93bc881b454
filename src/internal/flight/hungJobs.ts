/**
 * Warns of a job without `maxRun` that runs for long, or whose callers pile up or keep giving up (R60, abandoned jobs).
 * A hung job blocks its id in every process, and only the callers' own timeouts would show that.
 */
import * as Effect from "effect/Effect"
import { logWarning, quoted } from "../diagnostics/log.js"
import type { FlightStore } from "../port/flightStore.js"
import type { Caller } from "./caller.js"
import type { Flight } from "./flight.js"
import { waitingCount } from "./flight.js"
import type { Job } from "./job.js"
import type { Reporter } from "./runReports.js"

/** A run may hang once it is this old, and this many callers of one process have given up on it, or have come since. */
const hungMillis = 60_000
const hungCallers = 10

/** From this age on, a run may hang however few callers it has. */
const longRunMillis = 600_000

/** Beyond this, the id that has been quiet for longest is forgotten. */
const idsMax = 1_000

/** It outlasts the flights of its id, because a process that follows leaves the flight with its last caller. */
interface Tally {
  /** When the latest callers gave up, the oldest first. */
  gaveUpAt: ReadonlyArray<number>
  /** When the first caller gave up on the run. */
  firstAt: number
  /** Before this, the run is too young or has just been reported. */
  checkAt: number
}

interface Engine extends Reporter {
  readonly store: Pick<FlightStore, "inspect">
  now(): number
}

export class HungJobs {
  private readonly tallies = new Map<string, Tally>()
  /** The age at which a run is checked again. That is never, unless the log had no room for its line. */
  private readonly nextCheck = new WeakMap<Job, number>()

  constructor(private readonly engine: Engine) {}

  /** Call it at each renewal and each arrival, because a lease can be long, and a run in an outage has none. */
  checkRun(flight: Flight, now: number): void {
    const { callers, job, leader } = flight
    if (job === undefined || leader === undefined || leader.terms.hasMaxRun) return
    const ageMillis = now - job.startedAt
    if (ageMillis < (this.nextCheck.get(job) ?? hungMillis)) return
    const isLate = ({ arrivedAt }: Caller) => arrivedAt - job.startedAt >= hungMillis
    if (ageMillis < longRunMillis && [...callers.keys()].filter(isLate).length < hungCallers) return
    const isAdmitted = this.engine.logLimit.admits("Hung", flight.id)
    this.nextCheck.set(job, isAdmitted ? Infinity : ageMillis + hungMillis)
    if (!isAdmitted) return
    const count = waitingCount(flight)
    this.engine.fork(
      warn(leader, ageMillis, `${count} ${count === 1 ? "call waits" : "calls wait"} for it in this process`)
    )
  }

  onGiveUp({ id, job, leader, state }: Flight, caller: Caller): void {
    // Without a job here or elsewhere, the caller was waiting for the store.
    if (job === undefined && state._tag !== "Following") return
    // The limit of a job in another process is unknown, but usually the same as this caller's.
    if ((job && leader || caller).terms.hasMaxRun) return
    const { engine } = this
    const now = engine.now()
    const tally = this.count(id, now)
    if (tally.gaveUpAt.length < hungCallers || now < tally.checkAt) return
    tally.checkAt = now + hungMillis
    const ageMillis = job === undefined
      ? Effect.map(engine.store.inspect(id), ({ leader }) => leader?.ledMillis ?? 0)
      : Effect.succeed(now - job.startedAt)
    // If the store is down, the outage has its own warnings.
    engine.fork(Effect.ignore(Effect.flatMap(ageMillis, (millis) => this.check(tally, caller, millis))))
  }

  private count(id: string, now: number): Tally {
    const { tallies } = this
    const tally = tallies.get(id) ?? { gaveUpAt: [], firstAt: now, checkAt: now }
    tally.gaveUpAt = [...tally.gaveUpAt.slice(1 - hungCallers), now]
    tally.firstAt = Math.min(tally.firstAt, now)
    tallies.delete(id)
    tallies.set(id, tally)
    if (tallies.size > idsMax) tallies.delete(tallies.keys().next().value ?? id)
    return tally
  }

  private check(tally: Tally, caller: Caller, ageMillis: number): Effect.Effect<void> {
    const startedAt = this.engine.now() - ageMillis
    tally.gaveUpAt = tally.gaveUpAt.filter((at) => at >= startedAt)
    if (tally.firstAt < startedAt) tally.firstAt = tally.gaveUpAt[0] ?? Infinity
    // Patient callers that are cancelled together, as in a shutdown, have not replaced any that gave up.
    const isNew = caller.arrivedAt > tally.firstAt
    if (ageMillis < hungMillis || tally.gaveUpAt.length < hungCallers || !isNew) {
      tally.checkAt = startedAt + hungMillis
      return Effect.void
    }
    if (!this.engine.logLimit.admits("Hung", caller.id)) return Effect.void
    return warn(caller, ageMillis, `at least ${hungCallers} callers have given up on it. New ones keep it alive`)
  }
}

const warn = ({ id, terms }: Caller, ageMillis: number, evidence: string): Effect.Effect<void> =>
  logWarning(
    `The shared job ${quoted([terms.logName ?? id])} may hang: it has run for ${Math.round(ageMillis / 1_000)} s, ` +
      `and ${evidence}. Set \`maxRun\` on the call, or \`fanout.maxRun\` on the layer or instance`
  )
