/**
 * `npm run test:released` runs the last release's own tests of the public API against the present sources, on both
 * editions. They come from git, so an edit of such a test cannot hide a break. Further arguments go to vitest.
 */
import { execFileSync, spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { ensureRedisServer } from "../support/redisServer.js"
import { releases, unpacked } from "./releases.js"

const root = fileURLToPath(new URL("../..", import.meta.url))
const release = releases.at(-1)!
const { gitHead } = JSON.parse(fs.readFileSync(new URL("package/package.json", unpacked(release, 4)), "utf8"))
const archive = execFileSync("git", ["archive", gitHead], { cwd: root, maxBuffer: 2 ** 28 })

const checkout = fs.mkdtempSync(path.join(os.tmpdir(), "released-"))
process.on("exit", () => fs.rmSync(checkout, { recursive: true }))
execFileSync("tar", ["-x", "-C", checkout], { input: archive })
for (const sources of ["src", "effect3/shim", "scripts/lua"]) {
  fs.rmSync(path.join(checkout, sources), { recursive: true })
  fs.cpSync(path.join(root, sources), path.join(checkout, sources), { recursive: true })
}
for (const modules of ["node_modules", "effect3/node_modules"]) {
  fs.symlinkSync(path.join(root, modules), path.join(checkout, modules))
}

// A test compares the metrics with the manual. With both manuals, it accepts new metrics and misses none of the old.
// It expects each new one from the start, but the gauge of cron jobs has no series before the first job.
const onCall = "docs/on-call.md"
const manual = fs.readFileSync(path.join(root, onCall), "utf8")
fs.appendFileSync(path.join(checkout, onCall), manual.replace(/^\| `dlock_cron_failing` .*\n/m, ""))

// The copy has no `.tools`, and 4.7 would install a missing Redis into the system.
process.env["REDIS_SERVER"] = ensureRedisServer()

/** Patterns for the titles of the release's tests that no longer apply. Each has a successor among today's tests. */
const outdated = [
  // It forbids the job's frames in the process that ran the job too. See "To 4.8" in docs/upgrading.md.
  "G42: A defect arrives as a defect with its name and message, and without the stack of another process",
  // It passes imitations of such ids to `fanout`. `HttpFanout` now says itself how the log names its requests.
  "The log has neither the URL nor the key in an id of `HttpFanout`"
]
const unlessOutdated = `^(?!.*(?:${outdated.join("|")}))`
const given = process.argv.slice(2)
// Vitest refuses a second pattern.
const titles = given.some((arg) => /^(-t|--testNamePattern)\b/.test(arg)) ? [] : ["-t", unlessOutdated]

const publicApi = ["test/dlock/", "test/fanout/", "test/http/", "test/promise/", "isolated"]
const editions = {
  4: ["node_modules/vitest/vitest.mjs", "run"],
  3: ["effect3/node_modules/vitest/vitest.mjs", "run", "--config", "effect3/vitest.config.ts"]
}
for (const [major, vitest] of Object.entries(editions)) {
  console.log(`The tests of ${release}, on Effect ${major}`)
  const args = [...vitest, ...publicApi, ...titles, ...given]
  if (spawnSync(process.execPath, args, { cwd: checkout, stdio: "inherit" }).status !== 0) process.exitCode = 1
}
