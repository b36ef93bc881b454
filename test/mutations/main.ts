/**
 * `npm run mutations [-- --only <pattern>] [--seeds 150]`: makes each mistake of mutations.ts in a copy of the project,
 * and says what finds it: a seed of the simulation, or else a test. Fails when one is not found, does not compile, or
 * only crashes.
 */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { text as textOf } from "node:stream/consumers"
import { fileURLToPath } from "node:url"
import { parseArgs } from "node:util"
import { ensureRedisServer } from "../support/redisServer.js"
import { problemsOf } from "./check.js"
import type { Mutation } from "./mutations.js"
import { mutations } from "./mutations.js"

const { values } = parseArgs({
  options: { only: { type: "string", default: "" }, seeds: { type: "string", default: "150" } }
})

const only = new RegExp(values.only)
const seeds = Number(values.seeds)

const chosen = mutations.filter(({ file, name, rule }) => only.test(`${rule} ${name} ${file}`))
const problems = problemsOf(chosen)
if (problems.length > 0) throw new Error(`Repair these mutations first:\n${problems.join("\n")}`)

const root = fileURLToPath(new URL("../../", import.meta.url))
const copy = fs.mkdtempSync(path.join(os.tmpdir(), "mutations-"))
const result = path.join(copy, "result.json")

/** A mistake may be an endless loop, or leave a test waiting for ever. The slowest healthy run takes five minutes. */
const timeoutMillis = 900_000
const testTimeoutMillis = 45_000

/** A run has ended without the verdict of a seed or a test, so it has found nothing. */
class Crash extends Error {}

const prepare = (): void => {
  // The copy has no `.tools`.
  process.env["REDIS_SERVER"] = ensureRedisServer()
  // The workers of the faults are bundled for both editions, and the tests of the servers use the command line.
  const folders = ["src", "test", "docs", "scripts", "cli", "effect3", "examples"]
  for (const name of [...folders, "package.json", "tsconfig.json", "vitest.config.ts"]) {
    fs.cpSync(path.join(root, name), path.join(copy, name), {
      recursive: true,
      // Of scripts/site and scripts/mutations.
      filter: (source) => path.basename(source) !== "node_modules"
    })
  }
  for (const modules of ["node_modules", "effect3/node_modules"]) {
    fs.symlinkSync(fs.realpathSync(path.join(root, modules)), path.join(copy, modules))
  }
}

/** In a process group of its own: a run that does not end is killed with all that it has started. */
const run = async (...args: ReadonlyArray<string>) => {
  const child = spawn(process.execPath, args, { cwd: copy, detached: true, stdio: ["ignore", "pipe", "ignore"] })
  const kill = () => {
    try {
      process.kill(-child.pid!, "SIGKILL")
    } catch {
      // It has ended.
    }
  }
  process.once("exit", kill)
  let timedOut = false
  const timer = setTimeout(() => {
    timedOut = true
    kill()
  }, timeoutMillis)
  const [[status], stdout] = await Promise.all([once(child, "exit"), textOf(child.stdout)])
  clearTimeout(timer)
  kill()
  process.off("exit", kill)
  return { status, stdout, timedOut }
}

/** Most are found by the first seeds. If not, a suite that is close to it is quicker than many more. */
const firstSeeds = Math.min(20, seeds)

/** What the simulation has against it, if anything. */
const bySimulation = async (seeds: number): Promise<string | undefined> => {
  const args = ["--seeds", String(seeds), "--bail"]
  const { status, stdout, timedOut } = await run("--import", "tsx", "test/simulation/main.ts", ...args)
  if (status === 0) return undefined
  if (timedOut) return "simulation: does not end"
  const violation = /^seed .*$/m.exec(stdout)?.[0]
  if (violation === undefined) throw new Crash("the simulation crashes")
  return violation.slice(0, 70)
}

interface Failure {
  readonly file: string
  /** Absent when the file does not even run. */
  readonly title?: string
}

/** What fails, if anything does. It stops at the first failure, and what runs beside that may fail by being stopped. */
const failing = async (...args: ReadonlyArray<string>): Promise<ReadonlyArray<Failure> | "timeout"> => {
  fs.rmSync(result, { force: true })
  const reporter = ["--reporter=json", `--outputFile=${result}`, `--testTimeout=${testTimeoutMillis}`]
  const { status, timedOut } = await run("node_modules/vitest/vitest.mjs", "run", ...args, "--bail", "1", ...reporter)
  if (status === 0) return []
  if (!fs.existsSync(result)) {
    if (timedOut) return "timeout"
    throw new Crash("vitest crashes")
  }
  const { testResults } = JSON.parse(fs.readFileSync(result, "utf8")) as {
    testResults: ReadonlyArray<{
      name: string
      message: string
      assertionResults: ReadonlyArray<{ status: string; ancestorTitles: ReadonlyArray<string>; title: string }>
    }>
  }
  return testResults.flatMap(({ assertionResults, message, name }): ReadonlyArray<Failure> => {
    const file = path.relative(copy, name)
    if (message !== "") return [{ file }]
    return assertionResults.flatMap(({ ancestorTitles, status, title }) =>
      // As `-t` has it.
      status === "failed" ? [{ file, title: [...ancestorTitles, title].join(" ") }] : []
    )
  })
}

/** Each once more, by itself: a test may fail by itself on a busy machine. */
const bySuites = async (suites: ReadonlyArray<string>): Promise<string | undefined> => {
  const failures = await failing(...suites)
  if (failures === "timeout") return "tests that do not end"
  for (const { file, title } of failures) {
    if (title === undefined) continue
    const again = await failing(file, "-t", title.replace(/[^\w\s]/g, "."))
    if (again === "timeout" || again.some((one) => one.title !== undefined)) return `${file}: ${title}`
  }
  const crashed = failures.find(({ title }) => title === undefined)
  if (crashed !== undefined) throw new Crash(`${crashed.file} fails outside its tests`)
  return undefined
}

const inStore = (...names: ReadonlyArray<string>): ReadonlyArray<string> => names.map((name) => `test/store/${name}`)

const ofBatches = ["test/redis", ...inStore("batches")]
const ofScripts = ["test/redis", ...inStore("batches", "expiry", "scripts", "refusals", "copies", "traces")]

/** Quick and close suites come first. */
const suitesOf = ({ file }: Mutation): ReadonlyArray<ReadonlyArray<string>> => {
  if (/lua\/run/.test(file)) return [ofBatches, ["test/store", "test/cost", "test/servers/oneSlot"]]
  if (/lua\/(flight|join|finish)/.test(file)) return [["test/store/flights", "test/fanout"], ["test/faults/fanout"]]
  return [ofScripts, ["test/store", "test/released/records"], ["test/dlock", ".isolated."], ["test/faults"]]
}

const finds = async (mutation: Mutation): Promise<string | Crash | undefined> => {
  const file = path.join(copy, mutation.file)
  const text = fs.readFileSync(file, "utf8")
  const write = async (text: string) => {
    fs.writeFileSync(file, text)
    await run("scripts/lua.mjs")
  }
  await write(text.split(mutation.find).join(mutation.replace))
  try {
    // A test that loads the library in a child process would report this crash as its own failure.
    const loaded = await run("--import", "tsx", "--import", "./src/HttpFanout.ts", "src/index.ts")
    if (loaded.status !== 0) return new Crash("the library does not load")
    let found = await bySimulation(firstSeeds)
    for (const suites of suitesOf(mutation)) found ??= await bySuites(suites)
    return found ?? await bySimulation(seeds)
  } catch (error) {
    if (error instanceof Crash) return error
    throw error
  } finally {
    await write(text)
  }
}

prepare()
let survivors = 0
try {
  // A test that fails anyway finds nothing.
  const broken = await bySimulation(seeds) ??
    await bySuites(["test/store", "test/engine", "test/dlock", ".isolated."])
  if (broken !== undefined) throw new Error(`Without any mutation: ${broken}`)
  console.log("| mistake | file | rule | found by | |\n| --- | --- | --- | --- | --- |")
  for (const mutation of chosen) {
    const startedAt = performance.now()
    const found = await finds(mutation)
    if (typeof found !== "string") survivors++
    const verdict = found instanceof Crash ? `NOT FOUND: ${found.message}` : found ?? "NOT FOUND"
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(0)
    const where = path.basename(mutation.file)
    console.log(`| ${mutation.name} | ${where} | ${mutation.rule} | ${verdict} | ${seconds} s |`)
  }
} finally {
  fs.rmSync(copy, { recursive: true, force: true })
}
console.log(`\n${chosen.length} mistakes, ${survivors} not found`)
process.exitCode = survivors > 0 ? 1 : 0
