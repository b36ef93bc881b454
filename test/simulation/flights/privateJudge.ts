/** Checks R75 (private runs): which errors a caller with `localErrors` gets, and whom a private run serves. */
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

export class PrivateJudge {
  /** For each private run, the callers with `localErrors` that were waiting in its process when it began. */
  private readonly waiting = new Map<Run, ReadonlyArray<Asker>>()
  /** When a process last heard of an error that could not be encoded, by its name and the id. */
  private readonly heardAt = new Map<string, number>()

  constructor(private readonly world: World) {}

  onBegin(run: Run, askers: Iterable<Asker>): void {
    this.world.count("private runs")
    this.waiting.set(run, [...askers].filter(({ localErrors, process }) => localErrors && process === run.process))
  }

  onPayloadSent(run: Run | undefined): void {
    if (run?.isPrivate) this.world.violate("R75: the outcome of a private run is not stored", `run ${run.name}`)
  }

  onUnencodedHeard(process: Process, id: string): void {
    this.heardAt.set(`${process.name} ${id}`, this.world.now)
  }

  onToldUnencoded({ arrivedAt, id, localErrors, process }: Asker, runs: ReadonlyArray<Run>): void {
    const what = `${process.name} asked at ${arrivedAt}`
    this.world.count("errors that could not be encoded")
    if (localErrors) return this.world.violate("R75: a local error is not replaced", what)
    const isOwn = runs.some((run) =>
      run.process === process && run.id === id && run.isUnencodable && !run.isPrivate && run.producedAt >= arrivedAt
    )
    if (isOwn || (this.heardAt.get(`${process.name} ${id}`) ?? -Infinity) >= arrivedAt) return
    this.world.violate("only an error that cannot be encoded is replaced", what)
  }

  onTold(asker: Asker, run: Run, error: unknown): void {
    const { world } = this
    const what = `${asker.process.name} asked at ${asker.arrivedAt}, and got run ${run.name}`
    if (run.isPrivate && !this.waiting.get(run)?.includes(asker)) {
      world.violate("R75: a private run serves only those who waited before it began", what)
    }
    if (!asker.localErrors || run.error === undefined) return
    world.count("original errors")
    if (run.process !== asker.process || error !== run.error) {
      world.violate("R75: a local error is the original, from the same process", what)
    }
  }
}
