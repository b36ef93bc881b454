/**
 * Warns of a job that new callers keep alive, although they all give up on it (R60, abandoned jobs). Its id then fails
 * in every process, and only the callers' own timeouts would show that.
 */
import * as Effect from "effect/Effect"
import { logWarning, quoted } from "../diagnostics/log.js"
import type { FlightStore } from "../port/flightStore.js"
import type { Caller } from "./caller.js"
import type { Flight } from "./flight.js"
import type { Reporter } from "./runReports.js"

/** A run may hang once it is this old, and this many callers of one process have given up on it. */
const hungMillis = 60_000
const hungCallers = 10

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

  constructor(private readonly engine: Engine) {}

  onGiveUp({ id, job, leader, state }: Flight, caller: Caller): void {
    // Without a job here or elsewhere, the caller was waiting for the store.
    if (job === undefined && state._tag !== "Following") return
    // The limit of a job in another process is unknown, but usually the same as this caller's.
    if ((job && leader || caller).terms.maxRunMillis !== Infinity) return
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

  private check(tally: Tally, { arrivedAt, id, terms }: Caller, ageMillis: number): Effect.Effect<void> {
    const startedAt = this.engine.now() - ageMillis
    tally.gaveUpAt = tally.gaveUpAt.filter((at) => at >= startedAt)
    if (tally.firstAt < startedAt) tally.firstAt = tally.gaveUpAt[0] ?? Infinity
    // Patient callers that are cancelled together, as in a shutdown, have not replaced any that gave up.
    const isNew = arrivedAt > tally.firstAt
    if (ageMillis < hungMillis || tally.gaveUpAt.length < hungCallers || !isNew) {
      tally.checkAt = startedAt + hungMillis
      return Effect.void
    }
    return !this.engine.logLimit.admits("Hung", id) ? Effect.void : logWarning(
      `The shared job ${quoted([terms.logName ?? id])} may hang: it has run for ${Math.round(ageMillis / 1_000)} s, ` +
        `and at least ${hungCallers} callers have given up on it. New ones keep it alive. ` +
        "Set `maxRun` on the call, or `fanout.maxRun` on the layer or instance"
    )
  }
}
