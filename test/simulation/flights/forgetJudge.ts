/**
 * Checks R55 (read your writes): a call that starts after `forget` has returned gets the outcome of a job that started
 * after `forget` was called.
 */
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

export class ForgetJudge {
  private readonly returned: Array<{ readonly id: string; readonly calledAt: number; readonly returnedAt: number }> = []

  constructor(private readonly world: World) {}

  onReturned(process: Process, id: string, calledAt: number): void {
    this.world.log(process.name, () => `has forgotten ${id}`)
    this.returned.push({ id, calledAt, returnedAt: this.world.now })
  }

  /** When the last `forget` was called that had returned before the caller came. */
  private calledAtFor(asker: Asker): number | undefined {
    const before = this.returned.filter(({ id, returnedAt }) => id === asker.id && returnedAt < asker.arrivedAt)
    return before.length === 0 ? undefined : Math.max(...before.map((forget) => forget.calledAt))
  }

  /** A viewer has got a part, which one of these runs has produced. */
  onShown(asker: Asker, runs: ReadonlyArray<Run>): void {
    const calledAt = this.calledAtFor(asker)
    if (calledAt === undefined) return
    if (runs.some((run) => run.beganAt >= calledAt)) return this.world.count("parts from after a forget")
    // A run with a lease is without Redis only once its finish has failed.
    if (runs.some((run) => (run.token === undefined || run.endedAt !== undefined) && limitFor(asker, run))) {
      return this.world.count("parts from before a forget, without Redis")
    }
    this.world.violate(
      "R91: a viewer after forget sees no part of the forgotten run",
      `${asker.process.name} asked at ${asker.arrivedAt}, and saw run ${runs.at(-1)?.name} from before ${calledAt}`
    )
  }

  onTold(asker: Asker, run: Run): void {
    const calledAt = this.calledAtFor(asker)
    if (calledAt === undefined) return
    if (run.isPrivate) this.world.count("private outcomes after a forget")
    if (run.beganAt >= calledAt) return this.world.count("outcomes from after a forget")
    const limit = limitFor(asker, run)
    if (limit !== undefined) return this.world.count(`outcomes from before a forget: ${limit}`)
    this.world.violate(
      "R55: a call after forget gets the outcome of a later job",
      `${asker.process.name} asked at ${asker.arrivedAt}, and got run ${run.name} from before ${calledAt}`
    )
  }
}

/** The limit in R55 that applies, if any. */
const limitFor = ({ isPush, keepMillis, process, runsAlone }: Asker, run: Run): string | undefined => {
  if (run.isPrivate) return undefined
  if (run.isResumed && run.cachedMillis === 0) return "a push without keep that has lost its lease"
  if (run.process !== process) return undefined
  if (isPush && keepMillis === 0) return "a push without keep in the leader's process"
  return !run.isConfirmed && (keepMillis === 0 || runsAlone) ? "a job of the same process, without Redis" : undefined
}
