// `npm run bench -- [name] [arguments]`: installs what a benchmark needs, and runs it. bench/README.md describes them.
import { spawnSync } from "node:child_process"

const peers = ["bench/peers"]

/** By name: the file in `bench`, and the folders with the libraries that it compares with. */
const benchmarks = new Map([
  ["compare", { file: "main", folders: [...peers, "bench/peers/dlock12"] }],
  ["cron", { file: "cron", folders: [] }],
  ["followers", { file: "followers", folders: [] }],
  ["instructions", { file: "instructions", folders: peers }],
  ["overload", { file: "overload", folders: peers }],
  ["rebalance", { file: "rebalance", folders: peers }],
  ["slow-redis", { file: "slowRedis", folders: peers }],
  ["values", { file: "values", folders: [] }]
])

const args = process.argv.slice(2)
const name = args.length === 0 || args[0].startsWith("-") ? "compare" : args.shift()
if (!benchmarks.has(name)) {
  console.error(`There is no benchmark ${name}. Choose from: ${[...benchmarks.keys()].join(", ")}`)
  process.exit(1)
}

const node = (...words) => {
  const { status } = spawnSync(process.execPath, words, { stdio: "inherit" })
  if (status !== 0) process.exit(status ?? 1)
}

const { file, folders } = benchmarks.get(name)
node("scripts/setup.mjs", ".", ...folders)
node("--import", "tsx", `bench/${file}.ts`, ...args)
