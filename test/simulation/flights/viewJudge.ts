/**
 * Checks G121 (streams) and R91 (previews): a viewer gets the beginning of one run, and all of it unless it fails. It is
 * an `Asker` until its stream ends, so the other judges check its outcome, and that it does not hang.
 */
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

export class ViewJudge {
  /** The parts that each run has produced so far. The last of a whole run is its name. */
  private readonly produced = new Map<Run, Array<string>>()
  private readonly seen = new WeakMap<Asker, ReadonlyArray<string>>()
  /** The runs that can have produced the first part of a viewer, when it came. */
  private readonly firstRuns = new WeakMap<Asker, ReadonlyArray<Run>>()

  constructor(private readonly world: World) {}

  onProduced(run: Run, part: string): void {
    this.produced.getOrInsert(run, []).push(part)
  }

  private runsWith({ id }: Asker, seen: ReadonlyArray<string>): ReadonlyArray<Run> {
    return [...this.produced]
      .filter(([run, parts]) => run.id === id && seen.every((part, i) => part === parts[i]))
      .map(([run]) => run)
  }

  onPart(asker: Asker, part: string): void {
    const { world } = this
    const { process } = asker
    const seen = [...this.seen.get(asker) ?? [], part]
    this.seen.set(asker, seen)
    world.log(process.name, () => `sees ${part} of ${asker.id}`)
    const runs = this.runsWith(asker, seen)
    if (runs.length === 0) return world.violate("G121: a viewer gets the beginning of one run", seen.join())
    const firstRuns = this.firstRuns.getOrInsert(asker, runs)
    if (!runs.some((run) => firstRuns.includes(run))) world.count("parts of a new run that repeats those of a viewer")
    if (runs.every((run) => run.endedAt === undefined)) {
      world.count(`live parts of ${runs.some((run) => run.process === process) ? "the same" : "another"} process`)
    }
    if (world.flights.hasSoundClocks(process)) world.flights.forgets.onShown(asker, runs)
  }

  /** The stream has ended without a failure. */
  onEnd(asker: Asker): void {
    const seen = this.seen.get(asker) ?? []
    const run = this.runsWith(asker, seen).find(({ name }) => seen.at(-1) === `run ${name}`)
    if (run === undefined || run.isFailure) {
      return this.world.violate("G121: a viewer that does not fail gets all of a run", seen.join())
    }
    this.world.count(`whole streams${run.process.library === asker.process.library ? "" : " from a release"}`)
  }

  onFailed(asker: Asker, reason: unknown): void {
    const { world } = this
    const seen = this.seen.get(asker) ?? []
    if (reason === "Cancelled" && seen.length > 0) world.count("viewers cancelled after some parts")
    if (reason !== "Restarted") return
    world.count("viewers told of a restart")
    const isWithinReach = ({ acceptedAt = Infinity, cachedMillis, id }: Run) =>
      id === asker.id &&
      (cachedMillis > 0 || acceptedAt >= asker.arrivedAt || !world.flights.hasSoundClocks(asker.process))
    // A stream has no private runs, so `localErrors` turns the failure of another process into a restart.
    const hasFailedElsewhere = this.produced.keys().some((run) =>
      isWithinReach(run) && run.isFailure && run.process !== asker.process
    )
    if (asker.localErrors && hasFailedElsewhere) return world.count("viewers told of a failure in another process")
    const hasReason = this.produced.entries().some(([run, parts]) =>
      isWithinReach(run) && seen.some((part, i) => part !== (parts[i] ?? part))
    )
    if (!hasReason) world.violate("G121: a restart means another run with other parts", seen.join())
  }
}
