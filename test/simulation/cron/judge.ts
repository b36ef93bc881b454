/**
 * Judges a cron job by its runs, its log and the answers of its store. It uses none of the engine's rules, and computes
 * the ticks by itself.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { BackendError } from "../../../src/DlockError.js"
import { isLost } from "../../../src/internal/lease/leaseMachine.js"
import type { LiveLease } from "../../../src/internal/lease/leaseScheduler.js"
import type { CronRecord } from "../../../src/internal/port/cronRecord.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import type { CronContext } from "../../../src/Singleton.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import { hasPauses, PauseJudge } from "./pauses.js"
import type { Profile } from "./profile.js"
import { key } from "./profile.js"
import type { Topology } from "./topologies.js"
import { lossyFaults } from "./topologies.js"

type RunEvent = "succeeded" | "failed" | "revoked" | "lost" | "shut down" | "hit by an outage"

/** A write that the store has answered. `storeTime` is by the store's clock, and the others by the world's. */
interface Write {
  readonly process: Process
  readonly record: CronRecord
  readonly sentAt: number
  readonly answeredAt: number
  readonly storeTime: number
  readonly isOffered: boolean
  /** Whether it reopens a tick while a call of `rerun` is waiting in its process. */
  readonly isForRerun: boolean
  /** In a pause, a rerun also starts what is due, which looks like any other start. */
  readonly mayBeRerun: boolean
}

export interface Run {
  readonly process: Process
  readonly lease: LiveLease
  readonly tick: number
  readonly attempt: number
  /** After lost writes, one process can run the same attempt twice. */
  readonly fence: number
  /** By the clock of its process. */
  readonly startedAt: number
  /** When its start was sent to the store, and not refused, by the world's clock. */
  readonly claimedAt: number
  /** By the world's clock. */
  readonly calledAt: number
  readonly start: Write | undefined
  readonly events: Array<RunEvent>
  hasExited: boolean
  /** When its process released the lock without being forced to, by the world's clock. */
  releasedAt: number
}

const iso = (tick: number): string => new Date(tick).toISOString()

const nameOf = ({ attempt, process, tick }: Run): string => `attempt ${attempt} at ${iso(tick)} in ${process.name}`

/** The attempts at a tick before any retry or rerun. */
const firstSeries = "0 0"

export class CronJudge {
  /** The first tick that came after the faults and has succeeded. */
  healedTick: number | undefined
  readonly pauses: PauseJudge
  private readonly runs: Array<Run> = []
  private readonly writes: Array<Write> = []
  /** Also those whose answer has never come. */
  private readonly offers: Array<Pick<Write, "record" | "isForRerun">> = []
  /** When a record was first sent with an unknown outcome. Its process offers it again. */
  private readonly mayBeStoredSince = new Map<CronRecord, number>()
  private readonly rerunning: Array<Process> = []
  /** The ticks of which the log says that they did not succeed. */
  private readonly reported = new Set<number>()
  private readonly announcedRepeats = new Set<string>()
  private readonly admittedAt = new Map<Process, number>()
  /** The latest time that the store's clock has shown: so far, at the first record, and at the end of the faults. */
  private latest = 0
  private recordedAt = Infinity
  private healedAt = Infinity
  /** By how much an edit has moved the ticks, the first tick that nobody was up for, and the first answer after it. */
  private edit: { readonly shift: number; readonly unserved: number; since?: number } | undefined

  constructor(private readonly world: World, private readonly profile: Profile, private readonly topology: Topology) {
    this.pauses = new PauseJudge(world, () => Math.max(this.latest, topology.now()))
  }

  get successes(): number {
    return this.runs.filter(({ events }) => events.includes("succeeded")).length
  }

  afterStep(): void {
    const { period } = this.profile
    const nextTick = this.latest - this.latest % period + period
    this.latest = Math.max(this.latest, this.topology.now())
    if (this.latest >= nextTick) this.pauses.onTick()
    if (this.recordedAt === Infinity && this.topology.hasRecord()) this.recordedAt = this.latest
    if (this.healedAt === Infinity && this.world.isClosing) this.healedAt = this.latest
  }

  watch(process: Process, store: Stores): Stores {
    const advance: Stores["advance"] = (key, offer) =>
      Effect.suspend(() => {
        if (offer !== undefined && this.isSecondWrite(process, offer.record)) return store.advance(key, offer)
        const sentAt = this.world.now
        const isForRerun = offer?.record.state === "Running" && offer.record.isReopened === true &&
          this.rerunning.includes(process)
        const mayBeRerun = hasPauses(this.world.seed) && this.rerunning.includes(process)
        if (offer !== undefined) this.offers.push({ record: offer.record, isForRerun })
        const answered = Effect.tapError(store.advance(key, offer), ({ outcome }) =>
          Effect.sync(() =>
            offer && outcome === "Unknown" && this.mayBeStoredSince.getOrInsert(offer.record, sentAt)
          ))
        return Effect.map(answered, (answer) => {
          const times = { sentAt, answeredAt: this.world.now, storeTime: answer.now, isForRerun, mayBeRerun }
          if (this.edit !== undefined) this.edit.since ??= answer.now
          if (offer !== undefined) {
            const isPaused = answer.now < (answer.pause?.until ?? 0)
            if (isPaused && offer.record.state === "Running") this.world.count("starts that meet a pause")
            this.writes.push({ process, record: offer.record, isOffered: answer.isOffered, ...times })
          }
          return answer
        })
      })
    const leave: Stores["leave"] = (items) =>
      Effect.suspend(() => {
        for (const run of this.runs) if (items.some(({ token }) => token === run.lease.token)) this.onLeave(run)
        return store.leave(items)
      })
    return { ...store, advance, leave }
  }

  /** A restart after a loss is stored twice. The first write is its start. */
  private isSecondWrite(process: Process, { attempt, fence, isReopened, state, tick }: CronRecord): boolean {
    const first = this.startOf(process, fence)?.record
    return state === "Running" && isReopened === true && first?.tick === tick && first.attempt === attempt &&
      !first.isReopened
  }

  /** By its fence, because the answer to a start under an earlier lock of the process can come later. */
  private startOf(process: Process, fence: number): Write | undefined {
    return this.writes.findLast(({ process: writer, record }) =>
      writer === process && record.state === "Running" && record.fence === fence
    )
  }

  watchRerun(process: Process, rerun: Effect.Effect<boolean, unknown>): Effect.Effect<void> {
    this.rerunning.push(process)
    return Effect.map(Effect.exit(rerun), (exit) => {
      this.rerunning.splice(this.rerunning.indexOf(process), 1)
      if (Exit.isSuccess(exit)) this.world.count(exit.value ? "reruns" : "reruns refused")
    })
  }

  onAdmitted(process: Process): void {
    this.admittedAt.set(process, this.world.now)
  }

  onStart(process: Process, { attempt, fencingToken: fence, scheduledAt }: CronContext, lease: LiveLease): Run {
    const { profile: { options, period }, world } = this
    const tick = scheduledAt.getTime()
    const start = this.startOf(process, fence)
    const claimedAt = start ? this.mayBeStoredSince.get(start.record) ?? start.sentAt : world.now
    const times = { startedAt: process.now(), claimedAt, calledAt: world.now, releasedAt: Infinity }
    const run: Run = { process, lease, tick, attempt, fence, start, events: [], hasExited: false, ...times }
    const name = nameOf(run)
    this.runs.push(run)
    world.count("runs")
    world.log(process.name, () => `starts ${name}`)
    const isTick = tick % period === 0 || tick % period === this.edit?.shift
    if (!isTick || tick > this.latest) world.violate("only a tick that has come starts", name)
    if (this.admittedAt.get(process) !== world.now) world.violate("a run begins when it is admitted", name)
    if (start?.record.tick !== tick) world.violate("a run has a stored start", name)
    else if (start.storeTime > tick + options.maxDelay) {
      if (start.isForRerun || start.mayBeRerun) world.count("reruns after maxDelay")
      else world.violate("only a rerun starts later than maxDelay", name)
    } else if (!options.recover && start.record.attempt > 1 && !start.record.isReopened) {
      world.count("runs of a tick that stayed due")
    }
    if (start !== undefined) this.pauses.onStart(name, start.record, start.mayBeRerun)
    if (attempt > 1 && !options.recover && !start?.record.isReopened) {
      world.violate("without recover, a job sees the first attempt", name)
    }
    if (attempt > 1 && !this.announcedRepeats.has(`${process.name} ${tick}`)) world.violate("a repeat is logged", name)
    return run
  }

  onEvent(run: Run, event: RunEvent): void {
    if (run.events.includes(event)) return
    if (run.events.length === 0) this.world.count(`runs ${event}`)
    else if (event === "succeeded") this.world.count("runs succeeded though told to stop")
    run.events.push(event)
    this.world.log(run.process.name, () => `${nameOf(run)}: ${event}`)
  }

  onExit(run: Run, exit: Exit.Exit<unknown, unknown>): void {
    run.hasExited = true
    if (Exit.isSuccess(exit)) {
      this.onEvent(run, "succeeded")
      if (run.tick > this.healedAt) this.healedTick ??= run.tick
    } else if (!Cause.hasInterruptsOnly(exit.cause)) {
      const isLoss = this.profile.options.recover && Cause.squash(exit.cause) instanceof BackendError
      this.onEvent(run, isLoss ? "hit by an outage" : "failed")
    }
  }

  onShutdown(process: Process): void {
    for (const run of this.runs) {
      if (run.process === process && run.releasedAt === Infinity) this.onEvent(run, "shut down")
    }
  }

  private onLeave(run: Run): void {
    const { maxRun, ttl } = this.profile.options
    // A timer can fire a fraction of a millisecond early.
    const isAbandoned = run.process.now() + 1 >= run.startedAt + maxRun + ttl
    if (isLost(run.lease.state) || run.events.includes("shut down") || run.events[0] === "hit by an outage") return
    if (isAbandoned) this.world.count("keys freed by maxRun")
    else run.releasedAt = Math.min(run.releasedAt, this.world.now)
  }

  onLog(process: Process, line: string): void {
    const { profile: { period }, world } = this
    world.log(process.name, () => `logs: ${line}`)
    const [, what, tickText] = new RegExp(`^A cron job (.*): "${key}", tick (\\S+Z)`).exec(line) ?? []
    if (what === undefined || tickText === undefined) return
    world.count(`logged: ${what}`)
    const tick = Date.parse(tickText)
    if (what === "starts again") this.announcedRepeats.add(`${process.name} ${tick}`)
    // "Has waited" does not count, because it leaves open what became of the tick.
    if (/^(failed|was cut short|did not finish|missed)/.test(what)) this.reported.add(tick)
    const since = Date.parse(/all since (\S+Z)/.exec(line)?.[1] ?? tickText)
    for (let earlier = since; earlier < tick; earlier += period) this.reported.add(earlier)
  }

  /** Returns a check of the runs that have ended by now. Only a crash or a shutdown may keep their ends from the store. */
  expectEnds(): () => void {
    const ended = this.runs.filter(({ hasExited }) => hasExited)
    return () => this.checkEnds(ended)
  }

  private checkEnds(runs: ReadonlyArray<Run>): void {
    for (const run of runs) {
      const { events, process } = run
      if (process.state === "dead" || events.includes("shut down")) continue
      const ends = this.endsOf(run).map(({ record }) => record.state)
      if (events.includes("succeeded") !== ends.includes("Succeeded")) {
        this.world.violate("success always counts, and nothing else does", nameOf(run))
      }
      if ((events[0] === "failed" || events[0] === "revoked") && ends.length === 0) {
        this.world.violate("a final end is stored", nameOf(run))
      }
      const mayBeRetried = this.profile.options.retry !== undefined
      if (events[0] === "hit by an outage" && ends.includes("Failed") && (!mayBeRetried || this.couldRestart(run))) {
        this.world.violate("with recover, an outage does not end a tick", nameOf(run))
      }
    }
  }

  /** Whether a restart was left for its tick, and would have been in time until its end was stored. */
  private couldRestart(run: Run): boolean {
    const lateAt = run.tick + this.profile.options.maxDelay - this.world.server.backMillis - 1_000
    return run.start?.record.losses === 0 && !this.world.counts.has("server clock step") &&
      this.endsOf(run).every(({ storeTime }) => storeTime < lateAt)
  }

  /** Call it while no process is up. Returns the next tick of the old schedule. */
  onEdit(shift: number): number {
    const served = this.topology.storedTick?.() ?? Math.max(...this.writes.map(({ record }) => record.tick))
    const unserved = served + this.profile.period
    this.edit = { shift, unserved }
    return unserved
  }

  /** R71: the nearest tick of the new schedule takes the place of the one that nobody was up for. */
  checkOwedRun(): void {
    const { edit, profile: { options, period }, world } = this
    if (edit?.since === undefined || edit.since < edit.unserved) return
    const later = edit.unserved + edit.shift
    const isEarlier = edit.shift > period / 2 && edit.since <= later - period + options.maxDelay
    const owed = isEarlier ? later - period : later
    const ticks = this.runs.map(({ tick }) => tick).filter((tick) => tick % period === edit.shift)
    if (owed < edit.since && ticks.includes(owed)) {
      world.count(`owed runs at ${isEarlier ? "an earlier" : "a later"} tick`)
    }
    if (!ticks.includes(owed) && !this.reported.has(owed)) world.violate("an owed run starts, or is logged", iso(owed))
    if ([...ticks, ...this.reported].some((tick) => tick % period === edit.shift && tick < owed)) {
      world.violate("a new schedule begins with the run that is owed", iso(owed))
    }
  }

  checkTicks(): void {
    const { healedTick = 0, profile: { period }, recordedAt, world } = this
    if (lossyFaults.some((fault) => world.counts.has(fault))) return world.count("worlds that can lose writes")
    for (const run of this.runs) this.checkRepeat(run)
    for (const run of this.runs) this.checkReopening(run)
    for (const run of this.runs) this.checkLateEnds(run)
    for (let tick = recordedAt - recordedAt % period + period; tick < healedTick; tick += period) {
      const isDone = this.runs.some((run) => run.tick === tick && run.events.includes("succeeded"))
      world.count(isDone ? "ticks done" : "ticks reported")
      if (!isDone && !this.reported.has(tick)) world.violate("a tick is done, or somebody is told", iso(tick))
    }
  }

  /** R72: an end that is sent after a later attempt has begun does not replace that, unless it is a success. */
  private checkLateEnds(run: Run): void {
    for (const { isOffered, record, sentAt } of this.endsOf(run)) {
      const restart = this.runs.find(({ calledAt, start, tick }) =>
        tick === run.tick && start !== undefined && start.record.attempt > record.attempt && calledAt < sentAt
      )
      if (restart === undefined || record.state === "Succeeded") continue
      if (record.state === "Failed" && !restart.start?.record.isReopened) this.world.count("failures after a restart")
      if (isOffered) this.world.violate("a late end does not replace a restart", nameOf(run))
    }
  }

  /** Each retry and each rerun begins a new series of attempts, within which only `recover` repeats one. */
  private seriesOf({ start, tick }: Run): string {
    const reruns = this.offers.filter(({ isForRerun, record }) =>
      isForRerun && record.tick === tick && start?.record.isReopened && record.attempt <= start.record.attempt
    )
    return `${start?.record.retries ?? 0} ${Math.max(0, ...reruns.map(({ record }) => record.attempt))}`
  }

  /** R88: counts the retries of a tick by its runs, and checks what has come before each. */
  private checkReopening(run: Run): void {
    const { profile: { options: { retry } }, world } = this
    const { claimedAt, tick } = run
    const name = nameOf(run)
    const isDone = ({ answeredAt, record }: Write) =>
      record.tick === tick && record.state === "Succeeded" && answeredAt < claimedAt
    if (this.writes.some(isDone)) world.violate("a tick that has succeeded does not run again", name)
    const earlier = this.runs.filter((other) => other.tick === tick && other.claimedAt < claimedAt)
    if ([firstSeries, ...earlier.map((other) => this.seriesOf(other))].includes(this.seriesOf(run))) return
    const ofTick = this.offers.filter(({ record }) => record.tick === tick)
    const reruns = new Set(ofTick.flatMap(({ isForRerun, record }) => isForRerun ? [record.attempt] : [])).size
    const series = new Set([...earlier, run].map((one) => this.seriesOf(one)).filter((one) => one !== firstSeries))
    if (series.size > reruns + (retry?.times ?? 0)) world.violate("a tick has at most `times` retries", name)
    if (reruns > 0) return
    world.count(series.size > 1 ? "further retries" : "first retries")
    const failures = ofTick.filter(({ record }) => record.state === "Failed" || record.state === "TimedOut")
    if (new Set(failures.map(({ record }) => record.fence)).size < series.size) {
      world.violate("each retry follows a failure", name)
    }
  }

  /** Attempts give the order, because a paused process can begin its run after the repeat. */
  private checkRepeat(run: Run): void {
    const { profile, world } = this
    const earlier = this.runs.filter((other) =>
      other !== run && other.tick === run.tick && other.attempt <= run.attempt &&
      this.seriesOf(other) === this.seriesOf(run)
    )
    if (earlier.length === 0) return
    const name = nameOf(run)
    const losses = earlier.filter(({ events }) => events[0] !== "shut down").length
    world.count(losses > 0 ? "repeats after a loss" : "repeats after a shutdown")
    if (!profile.options.recover) world.violate("without recover, a tick starts once", name)
    if (losses > 1) world.violate("a tick is repeated after one loss only", name)
    for (const other of earlier) {
      if (other.attempt === run.attempt) world.violate("an attempt starts once", name)
      const endedAt = Math.min(other.releasedAt, ...this.endsOf(other).map(({ answeredAt }) => answeredAt))
      // A restart that was stored before that end stands, and so does its own restart after a shutdown.
      const restarts = this.writes.filter(({ isOffered, record }) =>
        isOffered && record.state === "Running" && record.tick === run.tick && record.attempt > other.attempt
      )
      const repeatedAt = Math.min(run.claimedAt, ...restarts.map(({ sentAt }) => sentAt))
      if (endedAt < repeatedAt) world.violate("a run that has ended is not repeated", name)
    }
  }

  private endsOf({ fence, process, tick }: Run): ReadonlyArray<Write> {
    return this.writes.filter(({ process: writer, record }) =>
      writer === process && record.tick === tick && record.fence === fence &&
      ["Succeeded", "Failed", "Cancelled", "TimedOut"].includes(record.state)
    )
  }
}
