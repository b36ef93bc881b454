/**
 * `npm run soak -- --minutes 30 [--topology single|sentinel|cluster] [--beside] [--seed 1]
 * [--processes 4] [--report FILE]`: runs one-minute rounds, each with its own servers. `CLIENT` puts all processes on
 * one client.
 */
import * as Effect from "effect/Effect"
import { randomInt } from "node:crypto"
import { writeFileSync } from "node:fs"
import { parseArgs } from "node:util"
import { ensureRedisServer } from "../../support/redisServer.js"
import { report } from "./report.js"
import type { Round } from "./round.js"
import { runRound, topologies } from "./round.js"

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "1" },
    topology: { type: "string", default: "single" },
    beside: { type: "boolean" },
    seed: { type: "string", default: String(randomInt(1_000_000)) },
    processes: { type: "string", default: "4" },
    report: { type: "string" }
  }
})

const roundMillis = 60_000

const isTopology = (name: string): name is keyof typeof topologies => Object.hasOwn(topologies, name)

const main = async () => {
  const { beside, topology } = values
  if (!isTopology(topology)) {
    console.error(`There is no topology "${topology}". Use one of: ${Object.keys(topologies).join(", ")}.`)
    process.exit(2)
  }
  const { CLIENT } = process.env
  const clients = CLIENT === undefined ? undefined : [CLIENT]
  // Each process is told its client when it starts.
  delete process.env["CLIENT"]
  ensureRedisServer()
  const seed = Number(values.seed)
  // For the choices of the workers.
  process.env["SEED"] = values.seed
  const processes = Number(values.processes)
  const startedAt = performance.now()
  const endsAt = startedAt + 60_000 * Number(values.minutes)
  const rounds: Array<Round> = []
  console.log(`Seed ${seed}`)
  let broken = 0
  while (performance.now() < endsAt) {
    const millis = Math.max(10_000, Math.min(roundMillis, endsAt - performance.now()))
    const roundSeed = seed + rounds.length + broken
    const options = { topology, clients, beside, seed: roundSeed, millis, processes }
    const round = await Effect.runPromise(runRound(options)).catch((error: unknown) => {
      console.error(`The round with seed ${roundSeed} broke off:`, error)
    })
    if (round === undefined) {
      if (++broken > 3) break
      continue
    }
    rounds.push(round)
    const { acquisitions, "fanout answers": answers } = round.counts
    const figures = `${acquisitions} acquisitions, ${answers} answers, ${round.faults.length} faults`
    console.log(`Round ${rounds.length}, seed ${round.seed}: ${figures}, ${round.violations.length} violations`)
    for (const violation of round.violations.slice(0, 10)) console.log(`  ${violation.slice(0, 5_000)}`)
  }
  if (broken > 0) console.log(`${broken} rounds broke off`)
  const text = report(rounds, seed, (performance.now() - startedAt) / 1_000)
  console.log(`\n${text}`)
  if (values.report !== undefined) writeFileSync(values.report, text)
  process.exit(broken > 0 || rounds.some(({ violations }) => violations.length > 0) ? 1 : 0)
}

void main()
