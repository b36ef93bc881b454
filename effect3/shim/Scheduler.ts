import * as Effect from "effect3/Effect"
import * as FiberRef from "effect3/FiberRef"
import { SyncScheduler } from "effect3/Scheduler"

/** The scheduler of the current fiber, as far as the sources read it. */
export const Scheduler: Effect.Effect<{ readonly executionMode: "sync" | "async" }> = FiberRef.getWith(
  FiberRef.currentScheduler,
  (scheduler) => Effect.succeed({ executionMode: scheduler instanceof SyncScheduler ? "sync" : "async" })
)
