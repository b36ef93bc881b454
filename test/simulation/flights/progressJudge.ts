/** Checks that a job is not run again and again for a call that never ends (R77, longer leases). */
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

const boundedRuns = "R77: without faults, a call ends within a bounded number of runs"

/**
 * For each process. The longest block is 7.5 of the shortest leases, and can begin when a third of the lease is over, so
 * the fifth lease is long enough. One more run can be lost to the last fault, and one can be too early for the call.
 */
const runsMax = 7

export class ProgressJudge {
  /** The runs of its id that have begun since the faults have stopped. */
  private readonly runs = new WeakMap<Asker, ReadonlyArray<Run>>()

  constructor(private readonly world: World) {}

  onBegin(run: Run, leaseMillis: number, askers: Iterable<Asker>): void {
    const { world } = this
    if (!world.isClosing) return
    // A lease must cover two round trips. For a shorter one, the network is a fault that never stops.
    if (leaseMillis < 4 * world.latencyMillisMax) return
    for (const asker of askers) {
      if (asker.id !== run.id || asker.process.state === "dead") continue
      const runs = [...this.runs.get(asker) ?? [], run]
      this.runs.set(asker, runs)
      const { length } = runs.filter(({ process }) => process === run.process)
      if (length === 2) world.count("calls that need several runs after the faults")
      if (length > runsMax) {
        world.violate(
          boundedRuns,
          `${asker.process.name} has waited for ${length} runs of ${run.id} in ${run.process.name}`
        )
      }
    }
  }
}
