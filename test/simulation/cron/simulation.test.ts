import { assert, describe, it } from "@effect/vitest"
import { setImmediate } from "node:timers/promises"
import { report } from "../simulation.js"
import { hasPauses } from "./pauses.js"
import { run } from "./simulation.js"

const seeds = 50

/** The seeds prove little unless all of these occur. */
const events = [
  ...["crash", "pause", "restart", "failover", "refusals", "server clock back", "late copies", "servers dead"],
  ...["not confirmed: advance", "runs that hang", "runs succeeded though told to stop", "keys freed by maxRun"],
  ...["runs failed", "runs revoked", "runs lost", "runs shut down", "runs hit by an outage"],
  ...["repeats after a loss", "repeats after a shutdown", "ticks done", "ticks reported"],
  ...["runs of a tick that stayed due", "sick hosts", "sick hosts after an outage"],
  ...["owed runs at an earlier tick", "owed runs at a later tick"],
  ...["first retries", "further retries", "reruns", "reruns refused", "reruns after maxDelay"],
  "failures after a restart",
  "logged: did not finish, and is not repeated",
  "logged: drops ticks for a later one",
  "logged: missed a tick by more than `maxDelay`"
]

const pauseEvents = [
  "ticks in a pause",
  "starts that meet a pause",
  "starts that `pause` has returned as running",
  "reruns in a pause",
  "resumes",
  "pauses and resumes that fail"
]

const upTo = (last: number) => Array.from({ length: last }, (_, i) => i + 1)

/** Fails at a violation. Returns what has occurred. */
const play = (seed: number) => {
  const outcome = run(seed)
  if (outcome.violation) assert.fail(report(outcome, " --cron"))
  return outcome.counts
}

const missingIn = async (seeds: ReadonlyArray<number>, expected: ReadonlyArray<string>) => {
  const seen = new Set<string>()
  for (const seed of seeds) {
    for (const what of play(seed).keys()) seen.add(what)
    await setImmediate()
  }
  return expected.filter((what) => !seen.has(what))
}

describe("a simulated cron job", () => {
  it(
    "R71, R72: Each tick is done or reported, and starts no more often than allowed, whatever goes wrong",
    async () => assert.deepStrictEqual(await missingIn(upTo(seeds), events), []),
    120_000
  )

  it(
    "G122, R93: No tick starts in a pause, unless `pause` has returned it as running",
    async () => assert.deepStrictEqual(await missingIn(upTo(3 * seeds).filter(hasPauses), pauseEvents), []),
    120_000
  )

  it("R88: A repeat whose start was stored but not confirmed may run, although the lost attempt ends meanwhile", () => {
    assert.isTrue(play(971_897).has("not confirmed: advance"))
  })

  it.each([4_270_385, 4_270_648, 4_270_760])(
    "R88: A rerun reports the open tick that it passes over (seed %i)",
    (seed) => void play(seed)
  )

  it("R72: A restart that was stored before a late end starts again after a shutdown", () => void play(5_120_812))

  it("R71: A new schedule owes the tick that only an old primary knows to be done", () => void play(5_150_162))

  it.each([6, 7])("The seed %i gives the same trace each time", (seed) => {
    const { trace } = run(seed, true)
    assert.isAbove(trace.length, 100)
    assert.deepStrictEqual(run(seed, true).trace, trace)
  })
})
