/** What `maxHold` must do (R85, hold limits). Shares no code with the lease machine. Times are by the process's clock. */
import type { HeldLease } from "../../src/internal/lease/leaseMachine.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"

const graceMillisMax = 10_000

export const overdueAt = ({ terms }: LiveLease, { deliveredAt }: HeldLease): number => deliveredAt + terms.maxHoldMillis

/** How long an overdue holder has to stop. */
export const graceMillisOf = ({ terms }: LiveLease): number => Math.min(terms.ttlMillis, graceMillisMax)

/** When the lease ends without another renewal, whatever its work does. */
export const endOf = (lease: LiveLease, state: HeldLease): number =>
  Math.min(state.deadline.at, overdueAt(lease, state) + graceMillisOf(lease))
