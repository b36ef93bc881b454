/**
 * Compares this library with others. It starts its own Redis servers, and writes RESULTS.md.
 *
 *   npm run bench -- [--only uncontended,fanout,…] [--with redisSemaphore,…] [--out FILE]
 *
 * A run of only some parts or contenders prints its tables instead, unless it has `--out`.
 */
import { Redis } from "ioredis"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { parseArgs } from "node:util"
import { startRedis } from "../test/support/redisServer.js"
import { contenders } from "./contenders/index.js"
import type { Scenario } from "./scenario.js"
import { routes } from "./scenario.js"
import { contended, handoff, semaphore } from "./scenarios/contended.js"
import { fanout } from "./scenarios/fanout.js"
import { fleet } from "./scenarios/fleet.js"
import { services, several, uncontended } from "./scenarios/free.js"
import { held } from "./scenarios/held.js"
import { coldHits, hits } from "./scenarios/hits.js"
import { http } from "./scenarios/http.js"
import { newKeys, released } from "./scenarios/newKeys.js"
import { quorum } from "./scenarios/quorum.js"
import { sizes } from "./scenarios/sizes.js"
import { steady } from "./scenarios/steady.js"
import { streams } from "./scenarios/streams.js"
import { bundleWorkers } from "./support/bundle.js"
import { buildProxy, startProxy } from "./support/network.js"
import { play, stopGroups } from "./support/play.js"
import { format, sectionOf } from "./support/report.js"
import { median } from "./support/stats.js"

const parts: Record<string, ReadonlyArray<Scenario>> = {
  uncontended: routes.flatMap((route) => [1, 16, 64].map((callers) => uncontended(callers, route))),
  services: [services],
  several: routes.map(several),
  contended: routes.flatMap((route) => [handoff(route), contended(route)]),
  semaphore: routes.map(semaphore),
  fanout: routes.flatMap(fanout),
  steady: [4, 40].map(steady),
  streams,
  quorum,
  held: [held],
  hits,
  cold: coldHits,
  sizes: [sizes],
  // These come late, because Redis would expire their many keys during the rounds of other parts.
  keys: [newKeys],
  http,
  // Its many connections stay open, so no part that shares its servers may follow.
  fleet,
  released: [released]
}

const { values: options } = parseArgs({
  options: { only: { type: "string" }, with: { type: "string" }, out: { type: "string" } }
})

/** The names in a list from the command line. All of them if there is no list. */
const choose = (what: string, all: object, list: string | undefined): ReadonlyArray<string> => {
  const unknown = list?.split(",").filter((name) => !(name in all)) ?? []
  if (unknown.length === 0) return list?.split(",") ?? Object.keys(all)
  console.error(`There is no ${what} ${unknown.join(", ")}. Choose from: ${Object.keys(all).join(", ")}`)
  process.exit(1)
}

/** These play whatever `--with` says, so that no table is empty. */
const always = ["ours", "oursKeep", "oursOnThree", "oursAmong10", "oursAmong1000"]
const players = [...always, ...choose("contender", contenders, options.with)]
const scenarios = choose("part", parts, options.only)
  .flatMap((name) => parts[name] ?? [])
  .map((scenario) => ({ ...scenario, contenders: scenario.contenders.filter((id) => players.includes(id)) }))
const isWhole = options.only === undefined && options.with === undefined
const out = options.out ?? (isWhole ? path.join(import.meta.dirname, "RESULTS.md") : undefined)

const startedAt = performance.now()
const seconds = () => Math.round((performance.now() - startedAt) / 1000)

const roundTripMillis = async (client: Redis): Promise<string> => {
  const times: Array<number> = []
  while (times.length < 500) {
    const sentAt = performance.now()
    await client.ping()
    times.push(performance.now() - sentAt)
  }
  return format(median(times))
}

const describeSetup = async (): Promise<string> => {
  const server = await startRedis()
  const proxy = await startProxy(server.port)
  const [local, remote] = [new Redis(server.url), new Redis(proxy.url)]
  try {
    const version = /redis_version:(\S+)/.exec(await local.info("server"))?.[1]
    return `${os.cpus().length} × ${
      os.cpus()[0]?.model
    }, Node ${process.version}, Redis ${version} on the same machine. `
      + `A \`PING\` takes ${await roundTripMillis(local)} ms, and ${await roundTripMillis(
        remote
      )} ms over the network, `
      + "which is a proxy that delays all data."
  } finally {
    local.disconnect()
    remote.disconnect()
    proxy.stop()
    await server.stop()
  }
}

const method = [
  "A figure is the median of its rounds, with the lowest and the highest in parentheses. The contenders take turns in every",
  "round, each with its own Redis server and its own warmed-up processes. A contended round checks that no holds overlapped,",
  "and ✗ marks a contender that failed a check or did not finish. Latency is the time of one acquire and release as its caller",
  "sees it. Fairness is Jain's index of the turns per waiter, where 1 means that all got the same."
].join("\n")

const contenderList = async (): Promise<string> => {
  const all = await Promise.all(Object.values(contenders).map((load) => load()))
  return all.map(({ name, options }) => `- ${name}: ${options}`).join("\n")
}

try {
  await bundleWorkers()
  buildProxy()
  const setup = await describeSetup()
  console.log(setup)
  for (const scenario of scenarios) {
    for (const id of scenario.contenders) await scenario.begin?.(id)
  }
  const sections: Array<string> = []
  for (const scenario of scenarios) {
    const section = sectionOf(await play(scenario))
    console.log(out === undefined ? `\n${section}` : `[${seconds()} s] ${scenario.title}`)
    sections.push(section)
  }
  if (out !== undefined) {
    const intro = `\`npm run bench\` measured this in ${seconds()} s. ${setup}`
    const text = ["# Benchmark results", intro, method, ...sections, "## Contenders", await contenderList()]
    fs.writeFileSync(out, `${text.join("\n\n")}\n`)
    console.log(`Wrote ${path.relative(process.cwd(), out)}`)
  }
} finally {
  await stopGroups()
}
