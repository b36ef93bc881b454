/**
 * `npm run mutations [-- --only <pattern>] [--seeds 150]`: makes each mistake of mutations.ts in a copy of the project,
 * and says which test or seed finds it. Fails when one is not found or does not compile.
 *
 * A search takes minutes, so foundBy.json records what found each mistake last time, and that is tried first.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { parseArgs } from "node:util"
import { problemsOf } from "./check.js"
import { prepare, withMutation } from "./copy.js"
import type { Finder } from "./finders.js"
import { fails, nameOf, passing, search } from "./finders.js"
import type { Mutation } from "./mutations.js"
import { mutations } from "./mutations.js"

const { values } = parseArgs({
  options: { only: { type: "string", default: "" }, seeds: { type: "string", default: "150" } }
})

prepare()
const chosen = mutations.filter(({ file, name, rule }) => new RegExp(values.only).test(`${rule} ${name} ${file}`))
const problems = problemsOf(chosen)
if (problems.length > 0) throw new Error(`Repair these mutations first:\n${problems.join("\n")}`)

const record = new URL("foundBy.json", import.meta.url)
const foundBy: Record<string, Finder | undefined> = JSON.parse(fs.readFileSync(record, "utf8"))

const find = (mutation: Mutation): Promise<Finder | undefined> =>
  withMutation(mutation, async () => {
    const last = foundBy[mutation.name]
    return last !== undefined && await fails(last) ? last : search(mutation, Number(values.seeds))
  })

console.log("| mistake | file | rule | found by | |\n| --- | --- | --- | --- | --- |")
for (const mutation of chosen) {
  const startedAt = performance.now()
  const finder = await find(mutation)
  foundBy[mutation.name] = finder
  const verdict = finder === undefined ? "NOT FOUND" : nameOf(finder)
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(0)
  console.log(`| ${mutation.name} | ${path.basename(mutation.file)} | ${mutation.rule} | ${verdict} | ${seconds} s |`)
}

// A test that fails anyway finds nothing.
const finders = chosen.flatMap(({ name }) => foundBy[name] ?? [])
const healthy = await passing(finders)
const broken = finders.map(nameOf).filter((name) => !healthy.has(name))
for (const name of new Set(broken)) console.log(`Does not pass without a mutation: ${name}`)

if (broken.length === 0) {
  const inOrder = Object.fromEntries(mutations.map(({ name }) => [name, foundBy[name]]))
  fs.writeFileSync(record, `${JSON.stringify(inOrder, null, 2)}\n`)
}

const survivors = chosen.length - finders.length + broken.length
console.log(`\n${chosen.length} mistakes, ${survivors} not found`)
process.exitCode = survivors > 0 ? 1 : 0
