/**
 * Checks that without faults, a holder with renewal or a leader always has about two thirds of its ttl left by its own
 * deadline (G107). The formula shares no code with the library. No process here has 32 renewals due at once, so it
 * allows nothing for their staggering.
 */
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import type { Process } from "./process.js"
import type { World } from "./world.js"

const invariant = "G107: a holder has two thirds of its ttl left"

export class TtlJudge {
  private readonly holds = new Map<LiveLease, Process>()
  /** The deadline of each token at the last look. */
  private readonly deadlines = new Map<string, number>()

  constructor(readonly world: World) {}

  /** Called when a job begins under the lease. */
  onGiven(process: Process, lease: LiveLease): void {
    if (!this.world.isCalm || !lease.terms.renew) return
    this.holds.set(lease, process)
  }

  /** `answerMillisOf` is the longest time that a request of the process takes to be answered. */
  afterStep(answerMillisOf: (process: Process) => number): void {
    if (!this.world.isCalm) return
    for (const [lease, process] of this.holds) {
      const { state, terms, token } = lease
      if (state._tag === "Held") this.check(process, token, terms.ttlMillis, state.deadline.at, answerMillisOf(process))
      else this.holds.delete(lease)
    }
    for (const { flights, process } of this.world.members) {
      if (flights === undefined) continue
      for (const { state, terms } of flights.live) {
        const lease = state._tag === "Leading" || state._tag === "Stopping" ? state.lease : undefined
        if (lease) this.check(process, lease.token, terms.ttlMillis, lease.deadline.at, answerMillisOf(process))
      }
    }
  }

  private check(process: Process, token: string, ttlMillis: number, deadline: number, answerMillis: number): void {
    const before = this.deadlines.get(token)
    if (before === undefined) this.world.count("leases judged for the time that they have left")
    this.deadlines.set(token, deadline)
    // The least is left just before the answer to a renewal, which this step can have delivered.
    const leftMillis = Math.min(before ?? Infinity, deadline) - process.now()
    const leastMillis = ttlMillis * 2 / 3 - (ttlMillis / 100 + 2) - 2 * answerMillis
    if (leftMillis < leastMillis) {
      this.world.violate(invariant, `${token} has ${leftMillis} of ${ttlMillis} ms, not ${leastMillis}`)
    }
  }
}
