/** A copy without the Git history, on a machine that has Node, and no Redis. */
import { assert, it, onTestFinished } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { missingHistory } from "../released/previous.js"
import { findProgram } from "../support/tools.js"

/** Copies the project. Its commands find only Node, npm, a shell and tar on their PATH. */
const clone = () => {
  const root = fs.mkdtempSync(path.join(os.tmpdir(), "dlock clone "))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  for (const name of fs.readdirSync(".").filter((name) => !/^(\..*|dist|site)$/.test(name))) {
    fs.cpSync(name, path.join(root, name), { recursive: true, filter: (file) => !/node_modules$|\.built$/.test(file) })
  }
  fs.symlinkSync(path.resolve("node_modules"), path.join(root, "node_modules"))
  const bin = path.join(root, "bin")
  fs.mkdirSync(bin)
  fs.symlinkSync(process.execPath, path.join(bin, "node"))
  for (const name of ["npm", "sh", "tar", "gzip"]) fs.symlinkSync(findProgram(name)!, path.join(bin, name))
  const inherited = Object.entries(process.env).filter(([name]) => !/^(CI$|REDIS_|VITEST|npm_)/.test(name))
  const env = { ...Object.fromEntries(inherited), PATH: bin, NO_COLOR: "1" }
  const run = (command: string) => spawnSync("sh", ["-c", command], { cwd: root, env, encoding: "utf8" })
  /** An apt-get without a network. Returns a function that reads the arguments of its calls. */
  const addOfflineApt = () => {
    const calls = path.join(root, "calls")
    fs.writeFileSync(calls, "")
    const script = `#!/bin/sh\necho "$@" >> "${calls}"\necho "E: no network" >&2\nexit 100\n`
    fs.writeFileSync(path.join(bin, "apt-get"), script, { mode: 0o755 })
    return () => fs.readFileSync(calls, "utf8")
  }
  return { addOfflineApt, root, run }
}

const ensure = (tool: string) =>
  `node --import tsx -e 'import("./test/support/tools.ts").then(({ ensureTool }) => ensureTool("${tool}"))'`

it("`npm test` passes where it cannot get a server, and says what it has left out", () => {
  const { addOfflineApt, run } = clone()
  addOfflineApt()
  const { status, stderr, stdout } = run("npm test")
  assert.strictEqual(status, 0, stdout + stderr)
  const [count, advice, , summary] = stdout.trimEnd().split("\n").slice(-4)
  assert.match(count!, /^\d{3,} tests were left out, because they need Redis/)
  assert.match(advice!, /no network.*apt-get install redis-server.*brew install redis/)
  assert.match(summary!, /^\d{4,} passed, 0 failed/)
}, 600_000)

it("In CI, `npm test` fails without a server", () => {
  const { status, stderr } = clone().run("CI=true npm test")
  assert.strictEqual(status, 1)
  assert.include(stderr, "No redis-server found")
})

it("Without the history, a command that needs the previous release fails with one sentence", () => {
  const { status, stderr, stdout } = clone().run("npm run -s simulate")
  assert.deepStrictEqual({ status, stderr, stdout }, { status: 1, stderr: `${missingHistory}\n`, stdout: "" })
})

it("Outside CI, a tool that cannot be unpacked is named and not installed", () => {
  const { addOfflineApt, run } = clone()
  const calls = addOfflineApt()
  assert.include(run(ensure("cc")).stderr, "No cc found. Install it (Debian: apt-get install gcc libc6-dev;")
  assert.strictEqual(calls(), "")
})

it("A missing Redis is unpacked once, and the system's packages stay as they are", ({ skip }) => {
  skip(findProgram("apt-get") === undefined, "Needs apt")
  const { root, run } = clone()
  // apt needs many programs of the system.
  for (const name of fs.readdirSync("/usr/bin").filter((name) => !/redis|valkey/.test(name))) {
    const link = path.join(root, "bin", name)
    if (!fs.existsSync(link)) fs.symlinkSync(path.join("/usr/bin", name), link)
  }
  const packages = run("dpkg-query --show").stdout
  const { stderr, stdout } = run(ensure("redis-server"))
  assert.deepStrictEqual([stdout, stderr], ["Unpacking redis-server into .tools, without changing the system\n", ""])
  assert.strictEqual(run(ensure("redis-server")).stdout, "")
  assert.include(run(".tools/redis-server/redis-server --version").stdout, "Redis server v=")
  assert.strictEqual(run("dpkg-query --show").stdout, packages)
})
