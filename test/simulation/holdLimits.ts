/** What `maxHold` must do (R85, hold limits). Shares no code with the lease machine. Times are by the process's clock. */
import type { HeldLease } from "../../src/internal/lease/leaseMachine.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import { present } from "./library.js"
import type { Process } from "./process.js"

const graceMillisMax = 10_000

export const overdueAt = ({ terms }: LiveLease, { deliveredAt }: HeldLease): number => deliveredAt + terms.maxHoldMillis

/** How long an overdue holder has to stop. The previous release does not ask, but ends the lease at once. */
export const graceMillisOf = ({ library }: Process, { terms }: LiveLease): number =>
  library === present ? Math.min(terms.ttlMillis, graceMillisMax) : 0

/** When the lease ends without another renewal, whatever its work does. */
export const endOf = (process: Process, lease: LiveLease, state: HeldLease): number =>
  Math.min(state.deadline.at, overdueAt(lease, state) + graceMillisOf(process, lease))
