/** Checks the two limits on the time of a job: `maxRun`, and that of a refresh (R56). */
import type { Flight } from "../../../src/internal/flight/flight.js"
import type { FlightState } from "../../../src/internal/flight/flightMachine.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Asker } from "./judge.js"

/** A job, or the work of a push. Times are by the clock of its process, and `Infinity` if there is no limit. */
export interface Work {
  readonly id: string
  readonly process: Process
  readonly abandonAt: number
  /** The limit of a refresh counts from a moment between its claim and the start of its job. */
  readonly cancelFrom: number
  readonly cancelBy: number
  /** The state of its flight, as long as that has this job. */
  readonly state: () => FlightState["_tag"] | undefined
  /** `at` is by the world's clock. */
  end: { readonly at: number; readonly wasOverdue: boolean } | undefined
}

/** The call has seen a result, so a job of it that begins later can be a refresh. */
export interface Refresh {
  readonly claimedAt: number
  readonly millis: number
  /** The call has returned a result. After a rejection it runs its job as any other call does. */
  readonly isCertain: boolean
}

export interface Limits {
  readonly maxRunMillis: number
  readonly refresh?: Refresh | undefined
}

/** Allows for a late timer. */
const lateMillis = 130
/** Clocks are read in nanoseconds. */
const roundingMillis = 0.01

export const hasReached = ({ process }: Work, at: number): boolean => process.now() >= at - roundingMillis

/** Whether it has taken as long as `maxRun`. */
export const isOverdue = (work: Work): boolean => work.end?.wasOverdue ?? hasReached(work, work.abandonAt)

export class LimitJudge {
  private readonly limited: Array<Work> = []
  private readonly watched = new Set<Work>()
  /** When a process last heard that a job had exceeded `maxRun`, by its name and the id. */
  private readonly heardAt = new Map<string, number>()

  constructor(private readonly world: World) {}

  onBegin(process: Process, id: string, { maxRunMillis, refresh }: Limits, privateFlight?: Flight): Work {
    const flight = privateFlight ??
      this.world.members.find((member) => member.process === process)?.flights?.open.get(id)
    const job = flight?.job
    const { claimedAt = Infinity, isCertain = false, millis = Infinity } = refresh ?? {}
    const work: Work = {
      id,
      process,
      abandonAt: process.now() + maxRunMillis,
      cancelFrom: claimedAt + millis,
      cancelBy: isCertain ? process.now() + millis : Infinity,
      state: () => {
        const tag = flight?.job === job ? flight?.state._tag : undefined
        return tag === "Leading" || tag === "Stopping" || tag === "Alone" ? tag : undefined
      },
      end: undefined
    }
    if (maxRunMillis < Infinity) this.limited.push(work)
    this.watched.add(work)
    return work
  }

  onEnd(work: Work): void {
    work.end ??= { at: this.world.now, wasOverdue: isOverdue(work) }
    this.watched.delete(work)
  }

  /** A process finishes with the failure of `maxRun`. The judge does not know which push a token belongs to. */
  onInterruptedSent(process: Process, id: string, work: Work | undefined): void {
    const candidates = work ? [work] : this.limited.filter((one) => one.process === process && one.id === id)
    this.world.count(`${work ? "jobs" : "pushes"} that exceed maxRun`)
    if (!candidates.some(isOverdue)) this.world.violate("only a job that exceeds maxRun fails for it", process.name)
  }

  onInterruptedHeard(process: Process, id: string): void {
    this.heardAt.set(`${process.name} ${id}`, this.world.now)
  }

  onToldInterrupted({ arrivedAt, id, process }: Asker): void {
    const isOwn = this.limited.some((work) =>
      work.process === process && work.id === id && isOverdue(work) && (work.end?.at ?? Infinity) >= arrivedAt
    )
    if (isOwn) return this.world.count("callers told of maxRun in their own process")
    if ((this.heardAt.get(`${process.name} ${id}`) ?? -Infinity) >= arrivedAt) {
      return this.world.count("callers told of maxRun in another process")
    }
    this.world.violate("only a job that exceeds maxRun fails for it", `${process.name} asked at ${arrivedAt}`)
  }

  afterStep(): void {
    for (const work of this.watched) {
      const { id, process } = work
      if (process.state !== "running" || this.world.now < process.runsSince + lateMillis) continue
      if (hasReached(work, work.abandonAt + lateMillis) && work.state() !== undefined) {
        this.world.violate("no flight keeps a job for longer than maxRun", `${id} in ${process.name}`)
      }
      if (hasReached(work, work.cancelBy + lateMillis) && work.state() === "Leading") {
        this.world.violate("R56: a refresh is cancelled in time", `${id} in ${process.name}`)
      }
    }
  }
}
