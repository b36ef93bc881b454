/** Judges G122, R93 (pauses) by what `pause` and `resume` have returned, and by when jobs are called. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { CronRecord } from "../../../src/internal/port/cronRecord.js"
import type { CronStatus } from "../../../src/Singleton.js"
import type { World } from "../world.js"
import { lossyFaults } from "./topologies.js"

/** The times are by the world's clock. */
interface Call {
  readonly sentAt: number
  endedAt: number
  /** Of a `pause` that has succeeded. */
  status?: CronStatus
}

export const hasPauses = (seed: number): boolean => seed % 11 > 7

export class PauseJudge {
  private readonly calls: Array<Call> = []

  /** `latest` returns the latest time that the store's clock has shown. */
  constructor(private readonly world: World, private readonly latest: () => number) {}

  watch(operation: Effect.Effect<CronStatus | boolean, unknown>): Effect.Effect<void> {
    const { world } = this
    const call: Call = { sentAt: world.now, endedAt: Infinity }
    this.calls.push(call)
    return Effect.map(Effect.exit(operation), (exit) => {
      call.endedAt = world.now
      world.log("", () => `a pause or resume ends: ${Exit.isSuccess(exit) ? JSON.stringify(exit.value) : "failed"}`)
      if (!Exit.isSuccess(exit)) return world.count("pauses and resumes that fail")
      if (typeof exit.value === "boolean") return world.count(exit.value ? "resumes" : "resumes without a pause")
      call.status = exit.value
      world.count("pauses of the job")
    })
  }

  /** The result of the pause that is certainly in force: all other calls ended before it began, and no data was lost. */
  private get inForce(): CronStatus | undefined {
    const last = this.calls.at(-1)
    if (last?.status?.pausedUntil === undefined || this.latest() >= last.status.pausedUntil.getTime()) return undefined
    if (this.calls.some((other) => other !== last && other.endedAt >= last.sentAt)) return undefined
    return lossyFaults.some((fault) => this.world.counts.has(fault)) ? undefined : last.status
  }

  onTick(): void {
    if (this.inForce !== undefined) this.world.count("ticks in a pause")
  }

  onStart(name: string, start: CronRecord, mayBeRerun: boolean): void {
    const { inForce, world } = this
    if (inForce === undefined) return
    const { attempt, latestTick, state } = inForce
    if (state === "Running" && latestTick?.getTime() === start.tick && attempt === start.attempt) {
      world.count("starts that `pause` has returned as running")
    } else if (mayBeRerun) world.count("reruns in a pause")
    else world.violate("no tick starts in a pause, unless `pause` has returned it as running", name)
  }
}
