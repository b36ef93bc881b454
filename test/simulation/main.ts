/**
 * `npm run simulate -- --seeds 10000 [--from 1] [--quorum | --connections | --flights | --cron] [--bail]` runs many
 * seeds. `--flights` skips those without `fanout`, and `--real-times` those at short times.
 * `-- --seed 7` runs one and prints what happened.
 */
import { parseArgs } from "node:util"
import * as Connections from "./connections/simulation.js"
import * as Cron from "./cron/simulation.js"
import * as Quorum from "./quorum/simulation.js"
import { report, run, workloadOf } from "./simulation.js"
import { hasRealTimes } from "./times.js"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "1000" },
    from: { type: "string", default: "1" },
    seed: { type: "string" },
    quorum: { type: "boolean", default: false },
    connections: { type: "boolean", default: false },
    flights: { type: "boolean", default: false },
    cron: { type: "boolean", default: false },
    "real-times": { type: "boolean", default: false },
    bail: { type: "boolean", default: false }
  }
})

const [play, option] = values.quorum
  ? [Quorum.run, " --quorum"]
  : values.connections
  ? [Connections.run, " --connections"]
  : values.cron
  ? [Cron.run, " --cron"]
  : [run, ""]

if (values.seed !== undefined) {
  const outcome = await play(Number(values.seed), true)
  console.log(
    outcome.violation
      ? report(outcome, option)
      : [...outcome.trace, "", `Seed ${values.seed} keeps every invariant`].join("\n")
  )
  process.exitCode = outcome.violation ? 1 : 0
} else {
  const startedAt = performance.now()
  const counts = new Map<string, number>()
  const from = Number(values.from)
  const seeds = Number(values.seeds)
  const failed: Array<string> = []
  let steps = 0
  let virtualMillis = 0
  for (let seed = from, played = 0; played < seeds && !(values.bail && failed.length > 0); seed++) {
    if (values.flights && workloadOf(seed) === "locks") continue
    if (values["real-times"] && !hasRealTimes(seed)) continue
    played++
    const outcome = await play(seed)
    steps += outcome.steps
    virtualMillis += outcome.virtualMillis
    for (const [what, count] of outcome.counts) counts.set(what, (counts.get(what) ?? 0) + count)
    if (outcome.violation) failed.push(`seed ${seed}: ${outcome.violation.invariant}: ${outcome.violation.what}`)
  }
  const seconds = (performance.now() - startedAt) / 1000
  for (const [what, count] of [...counts].sort(([a], [b]) => a < b ? -1 : 1)) {
    console.log(`${String(count).padStart(9)} ${what}`)
  }
  for (const failure of failed) console.log(failure)
  const atRealTimes = counts.get("worlds at real times") ?? 0
  console.log(
    `${seeds} seeds from ${from}, ${atRealTimes} at real times: ${failed.length} failed. ${steps} steps, ${
      (virtualMillis / 3_600_000).toFixed(1)
    } virtual hours, ` +
      `${seconds.toFixed(1)} s`
  )
  process.exitCode = failed.length > 0 ? 1 : 0
}
// A simulated process that was killed in `Effect.never` leaves a real timer behind, so exit once the output is written.
process.stdout.write("", () => process.exit())
