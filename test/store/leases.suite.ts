/**
 * The contract of the store port (src/internal/port/store.ts) as theorems. A backend that passes them can carry
 * the engine.
 *
 *     suite("memory", memory, { theorem: (name, body) => it.effect(name, body), elapse: (millis) =>
 *     TestClock.adjust(millis) })
 */
import { describe } from "@effect/vitest"
import type { Backend } from "./clients.js"
import { cronRecords } from "./suites/cronRecords.suite.js"
import { granting } from "./suites/granting.suite.js"
import { leaving } from "./suites/leaving.suite.js"
import { permits } from "./suites/permits.suite.js"
import { queue } from "./suites/queue.suite.js"
import { reach } from "./suites/reach.suite.js"
import { refreshing } from "./suites/refreshing.suite.js"
import { steps } from "./suites/stepLimits.suite.js"

const suites = { granting, refreshing, leaving, queue, reach, permits, steps, cronRecords }

export const suite = (name: string, make: Backend["make"], options: Omit<Backend, "make">): void => {
  describe(`the store: ${name}`, () => {
    for (const [theme, theorems] of Object.entries(suites)) {
      describe(theme, () => theorems({ make, ...options }))
    }
  })
}
