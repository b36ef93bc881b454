import * as Effect from "effect/Effect"
import type { Timeline } from "../simulation/timeline.js"

/** Lets time pass while no timer fires. The timers that were due meanwhile then fire late. */
export const blocker = (timeline: Timeline) => {
  let { now } = timeline
  Object.defineProperty(timeline, "now", { get: () => now, set: (at: number) => now = Math.max(now, at) })
  return (seconds: number) => Effect.sync(() => now += seconds * 1_000)
}
