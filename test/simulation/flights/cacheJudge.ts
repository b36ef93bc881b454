/** Checks what callers get from the cache: its age, that they accept it, and that no later success has ended it. */
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

/** The store rounds its own time down, and a process rounds its estimate of that time up. */
const roundingMillis = 4
/** The estimate allows for a drift of 1% before and after each reply, and the clocks do drift. */
const drift = 0.03

/** A command that has told a process the time of the server. */
interface RoundTrip {
  readonly millis: number
  readonly at: number
  /** The run id of that server. */
  readonly server: string
}

interface Verdict {
  readonly run: Run
  readonly isAccepted: boolean
  readonly at: number
}

export class CacheJudge {
  /** When the store last gave the run to the process from its cache, by the names of both. */
  private readonly servedAt = new Map<string, number>()
  private readonly verdicts = new WeakMap<Asker, ReadonlyArray<Verdict>>()
  /** By id, when the store accepted a success. */
  private readonly successes = new Map<string, Array<number>>()
  private readonly roundTrips = new Map<Process, ReadonlyArray<RoundTrip>>()
  /** For each run, how much later than the end of its job its process can have placed it on the server's clock. */
  private readonly clockErrors = new Map<Run, number>()

  constructor(private readonly world: World) {}

  onRoundTrip(process: Process, millis: number): void {
    const { now, server } = this.world
    this.roundTrips.set(process, [...this.roundTrips.get(process) ?? [], { millis, at: now, server: server.run }])
  }

  /** The best round trip before that time bounds the error, unless the server has restarted since. */
  clockErrorAt(process: Process, time: number): number {
    const { members, now, server } = this.world
    const errors = (this.roundTrips.get(process) ?? [])
      .filter((trip) => trip.server === server.run && trip.at <= time)
      .map(({ at, millis }) => millis + drift * (now - at + millis))
    if (errors.length > 0) return Math.min(...errors)
    return members.find((member) => member.process === process)!.commandTimeoutMillis + drift * (now - time)
  }

  onServed(process: Process, run: number): void {
    this.servedAt.set(`${process.name} ${run}`, this.world.now)
  }

  /** The store has accepted the outcome of the run. */
  onStored(run: Run, hadCache: boolean): void {
    this.clockErrors.set(run, this.clockErrorAt(run.process, run.producedAt))
    if (run.isFailure || !run.hasKeep) return
    this.successes.set(run.id, [...this.successes.get(run.id) ?? [], this.world.now])
    if (hadCache && run.cachedMillis === 0) this.world.count("cached outcomes ended by a success that is not cached")
  }

  /** The function `accept` of the caller was called. */
  onVerdict(asker: Asker, run: Run, isAccepted: boolean): void {
    const { world } = this
    const what = `${asker.process.name}, run ${run.name}`
    const verdicts = [...this.verdicts.get(asker) ?? [], { run, isAccepted, at: world.now }]
    this.verdicts.set(asker, verdicts)
    world.log(asker.process.name, () => `${isAccepted ? "accepts" : "rejects"} run ${run.name}`)
    world.count(`cached outcomes ${isAccepted ? "accepted" : "rejected"}`)
    if (verdicts.length === 2) world.count("callers asked twice")
    if (verdicts.length > 2) world.violate("R58: a call is asked at most twice", what)
    if (run.isFailure || (this.servedAt.get(`${asker.process.name} ${run.name}`) ?? -Infinity) < asker.arrivedAt) {
      world.violate("R58: a caller is asked only about a cached success", what)
    }
  }

  /** When the caller last asked for an outcome. After a rejection it asks anew (R58, rejections). */
  askedLastAt(asker: Asker): number {
    return this.verdicts.get(asker)?.findLast(({ isAccepted }) => !isAccepted)?.at ?? asker.arrivedAt
  }

  onTold(asker: Asker, run: Run): void {
    const verdict = this.verdicts.get(asker)?.findLast((one) => one.run === run)
    // A server that has lost the finish can accept it again, and then the caller has waited for it.
    if (verdict?.isAccepted === false && (run.acceptedAt ?? -Infinity) <= verdict.at) {
      this.world.violate("R58: nobody gets what it has rejected", `${asker.process.name}, run ${run.name}`)
    }
  }

  /**
   * The caller came after the store had the outcome, so it got it from the cache. Valid only if no data was lost, and
   * no clock has stood still or was stepped.
   */
  onToldFromCache(asker: Asker, run: Run, acceptedAt: number, keepMillis: number): void {
    const { world } = this
    const what = `${asker.process.name} asked at ${asker.arrivedAt}, and got run ${run.name}`
    if (asker.hasAccept && !run.isFailure && !this.verdicts.get(asker)?.some((one) => one.run === run)) {
      world.violate("R58: a caller is asked about each cached success", what)
    }
    const isEnded = this.successes.get(run.id)?.some((at) => acceptedAt < at && at < asker.arrivedAt)
    if (isEnded) world.violate("a success ends the cached outcome", what)
    const clockError = this.clockErrors.get(run)
    if (clockError === undefined) return
    if (acceptedAt - run.producedAt > 50) world.count("cached outcomes whose finish was late")
    // The store reads its cache after the caller has come, so a slow reply needs no slack.
    const overMillis = asker.arrivedAt - run.producedAt - keepMillis
    if (overMillis > clockError + roundingMillis) {
      world.violate("R59: the age of an outcome counts from the end of its job", `${what}, ${overMillis} ms too old`)
    }
  }
}
