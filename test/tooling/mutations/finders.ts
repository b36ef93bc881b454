/** Looks for a test or a seed that fails in the copy. A crash or a run that does not end has found nothing. */
import * as fs from "node:fs"
import * as path from "node:path"
import { copy, run } from "./copy.js"
import type { Mutation } from "./mutations.js"

interface Test {
  readonly file: string
  readonly title: string
}

/** A test, or a seed of the simulation. */
export type Finder = Test | number

export const nameOf = (finder: Finder): string =>
  typeof finder === "number" ? `seed ${finder}` : `${finder.file}: ${finder.title}`

/** The first compiles the mutated scripts, which vitest does in its configuration. */
const imports = ["--import", "./scripts/lua.mjs", "--import", "tsx"]

const simulate = (from: number, seeds: number) =>
  run(...imports, "test/simulation/main.ts", `--from=${from}`, `--seeds=${seeds}`, "--bail")

const failingSeed = async (from: number, seeds: number): Promise<number | undefined> => {
  const [, seed] = /^seed (\d+):/m.exec((await simulate(from, seeds)).stdout) ?? []
  return seed === undefined ? undefined : Number(seed)
}

interface Report {
  readonly testResults: ReadonlyArray<{
    name: string
    assertionResults: ReadonlyArray<{ status: string; ancestorTitles: ReadonlyArray<string>; title: string }>
  }>
}

const testsThat = async (verdict: "passed" | "failed", args: ReadonlyArray<string>): Promise<ReadonlyArray<Test>> => {
  const result = path.join(copy, "result.json")
  fs.rmSync(result, { force: true })
  const options = ["--reporter=json", `--outputFile=${result}`, "--config=test/tooling/mutations/lua.config.ts"]
  await run("node_modules/vitest/vitest.mjs", "run", ...args, ...options)
  if (!fs.existsSync(result)) return []
  const { testResults }: Report = JSON.parse(fs.readFileSync(result, "utf8"))
  return testResults.flatMap(({ assertionResults, name }) =>
    assertionResults
      .filter(({ status }) => status === verdict)
      .map(({ ancestorTitles, title }) => ({
        file: path.relative(copy, name),
        title: [...ancestorTitles, title].join(" ")
      }))
  )
}

/** Vitest joins the titles of suites and tests with ` > `, where a recorded title has only a space. */
const patternOf = ({ title }: Test): string => `${title.replace(/[^\w\s]/g, ".").replaceAll(" ", " (?:> )?")}$`

const selecting = (tests: ReadonlyArray<Test>): ReadonlyArray<string> => [
  ...new Set(tests.map(({ file }) => file)),
  `--testNamePattern=${tests.map(patternOf).join("|")}`
]

const failsAlone = async (test: Test): Promise<boolean> =>
  (await testsThat("failed", selecting([test]))).map(nameOf).includes(nameOf(test))

/** A test must fail twice, because a busy machine can make it fail once. */
export const fails = async (finder: Finder): Promise<boolean> =>
  typeof finder === "number"
    ? await failingSeed(finder, 1) !== undefined
    : await failsAlone(finder) && await failsAlone(finder)

/** The names of the finders that pass. */
export const passing = async (finders: ReadonlyArray<Finder>): Promise<ReadonlySet<string>> => {
  const tests = finders.filter((finder) => typeof finder !== "number")
  const passed: Array<Finder> = tests.length === 0 ? [] : [...await testsThat("passed", selecting(tests))]
  for (const seed of new Set(finders.filter((finder) => typeof finder === "number"))) {
    if ((await simulate(seed, 1)).status === 0) passed.push(seed)
  }
  return new Set(passed.map(nameOf))
}

/** A test must fail alone too, because the first failure stops the other tests, which can make them fail. */
const failingTest = async (suites: ReadonlyArray<string>): Promise<Test | undefined> => {
  for (const test of await testsThat("failed", [...suites, "--bail=1"])) if (await failsAlone(test)) return test
  return undefined
}

const inStore = (...names: ReadonlyArray<string>): ReadonlyArray<string> => names.map((name) => `test/store/${name}`)

/** Where to search for a mistake in TypeScript, among the tests that name its rule. The first match counts. */
const suitesOfTypeScript: ReadonlyArray<readonly [source: RegExp, ...suites: ReadonlyArray<string>]> = [
  [/\/nodeRedis\./, "test/system/clients/promises.test.ts"],
  [/\/leases\/pins\./, "test/store/pinning.test.ts"],
  [
    /\/grace\//,
    "test/internal/redis/grace",
    "test/simulation/replacements",
    "test/simulation/exploration/grace/grace.test.ts"
  ],
  [/\/redis\/cluster\//, "test/system/servers/strangers.test.ts"],
  [
    /\/redis\//,
    "test/internal/redis/connection",
    "test/simulation/replacements",
    "test/system/faults/connecting.test.ts",
    "test/system/servers/clientLimits.test.ts"
  ],
  [/\/flight\/preview\./, "test/internal/flight/preview.test.ts"],
  [/\/cron\//, "test/api/cron"],
  [/\/(lease|promise)\//, "test/api/lifetime", "test/simulation/simulation.test.ts"],
  [/./, "test/simulation/simulation.test.ts"]
]

/** Quick and close suites come first. */
const suitesOf = ({ file, rule }: Mutation): ReadonlyArray<ReadonlyArray<string>> => {
  if (file.endsWith(".ts")) {
    const [, ...files] = suitesOfTypeScript.find(([source]) => source.test(file))!
    return files.map((one) => [one, `--testNamePattern=${rule}`])
  }
  if (rule === "R86") return [inStore("pin", "volatile")]
  if (file.includes("/grace/")) {
    return [inStore("grace"), ["test/simulation/replacements"], ["test/simulation/exploration/grace/grace.test.ts"], [
      "test/internal/redis/grace",
      "test/store"
    ]]
  }
  if (/\/(flight|join|finish|readCached)\w*\.lua/.test(file)) return [inStore("flights"), ["test/api/fanout"]]
  const general = [inStore("redis.", "grace"), inStore("copies", "refusals", "scripts", "leftoverKeys", "permissions")]
  const ofShortcuts = inStore("batches", "shortcuts")
  return [
    .../\/(run|queue|free|refresh)\w*\.lua/.test(file) ? [ofShortcuts, ...general] : [...general, ofShortcuts],
    inStore("expiry", "halfDone"),
    ["test/store", "test/internal/redis", "test/stored", "test/system/cost/cost", "test/system/cost/fanout"]
  ]
}

/** Prefers a test, because what a seed does changes with the library. */
export const search = async (mutation: Mutation, seeds: number): Promise<Finder | undefined> => {
  // A test that loads the library in a child process would report this crash as its own failure.
  if ((await run(...imports, "src/index.ts")).status !== 0) {
    throw new Error(`The library does not load: ${mutation.name}`)
  }
  let found: Finder | undefined
  for (const suites of suitesOf(mutation)) found ??= await failingTest(suites)
  return found ?? await failingSeed(1, seeds)
}
