/** Which processes of a command get the signals that `dlock run` forwards, and what it costs to wait for them. */
import { assert, describe, it } from "@effect/vitest"
import { randomUUID } from "node:crypto"
import * as fs from "node:fs"
import * as path from "node:path"
import { beforeEach } from "vitest"
import { freezeProcess } from "../../support/children.js"
import { needsLinux, redisUrl } from "../../support/needs.js"
import { ensureTool } from "../../support/tools.js"
import { waitFor } from "../../support/until.js"
import { makeJournal, runCli, startCli, watchdogOf } from "./support.js"

const url = redisUrl()

/**
 * Records the first signal that it gets, and ends. With a name, it does that after the given time. `timeout` repeats
 * each signal and adds SIGCONT, so the step listens for that only on request, and its exit code means nothing.
 */
const step = `const [name, millis = 0] = process.argv.slice(2)
const record = (line) => require("node:fs").appendFileSync("journal", line + "\\n")
for (const signal of name === "SIGCONT" ? [name] : ["SIGTERM", "SIGHUP", "SIGQUIT", "SIGINT", "SIGWINCH"]) {
  process.on(signal, () => setTimeout(() => { record(name ?? signal); process.exit() }, millis))
}
record("up " + process.pid)
setTimeout(() => {}, 60000)`

const supervisordConfig = `[supervisord]
nodaemon=true
childlogdir=.
[program:proxy]
command=node step.cjs proxy
priority=1
[program:worker]
command=node step.cjs worker 500
priority=2`

/** The ttl outlasts the test, so no signal comes from the end of a drain. */
const start = async (script: string, steps = 1) => {
  const { file, lines } = makeJournal()
  const folder = path.dirname(file)
  fs.writeFileSync(path.join(folder, "step.cjs"), step)
  fs.writeFileSync(path.join(folder, "supervisord.conf"), supervisordConfig)
  const key = randomUUID()
  const command = ["bash", "--norc", "-c", `cd "$0"; exec >> journal; ${script}`, folder]
  const cli = startCli(url, ["run", key, "--ttl", "10m", "--", ...command])
  await waitFor(() => lines().length === steps)
  const outcome = async () => {
    assert.notInclude((await cli.ended).stderr, "warning")
    return lines().slice(steps)
  }
  return { cli, folder, key, outcome, stepPid: Number(lines()[0]!.slice("up ".length)) }
}

const trap = `trap "echo cleanup; exit 143" TERM`
const bare = "node step.cjs"
const timed = `timeout 60 ${bare}`

beforeEach((context) => needsLinux(context, "/proc"))

describe("a script", () => {
  it.for<readonly [NodeJS.Signals, string, script: string, ...after: Array<string>]>([
    ["SIGTERM", "a step before the trap", `${trap}; ${bare}; echo next`, "cleanup"],
    ["SIGTERM", "a step under timeout", `${trap}; ${timed}; echo next`, "cleanup"],
    ["SIGTERM", "a job of a subshell", `${trap}; x=$(bash --norc -c 'set -m; ${bare}; true'); echo next`, "cleanup"],
    ["SIGTERM", "a job whose shell ends", `set -m; ${bare} & wait`],
    ["SIGTERM", "such a job's step under timeout", `set -m; bash --norc -c '${trap}; ${timed}' & wait`, "cleanup"],
    [
      "SIGTERM",
      "no step that the trap starts",
      `trap 'timeout 60 sh -c "sleep 1; echo uploaded" & sleep 0.2; exit' TERM; ${bare}`,
      "uploaded"
    ],
    ["SIGHUP", "a step under timeout", `${timed}; echo next`],
    ["SIGQUIT", "a step under timeout", `${timed}; true`],
    ["SIGINT", "every job", `set -m; ${bare} & wait`],
    ["SIGWINCH", "every job", `set -m; ${bare} & wait`]
  ])("%s reaches %s", async ([signal, , script, ...after]) => {
    const run = await start(script)
    run.cli.kill(signal)
    assert.deepStrictEqual(await run.outcome(), [signal, ...after])
  })

  it("SIGCONT resumes a step under timeout", async () => {
    const run = await start(`${timed} SIGCONT; echo next`)
    freezeProcess(run.stepPid)
    run.cli.kill("SIGCONT")
    assert.deepStrictEqual(await run.outcome(), ["SIGCONT", "next"])
  })

  it.for([timed, `set -m; ${bare}`])("`dlock release` reaches the step of `%s`", async (script) => {
    const run = await start(`${trap}; ${script}; echo next`)
    await runCli(url, ["release", run.key])
    assert.deepStrictEqual(await run.outcome(), ["SIGTERM", "cleanup"])
  })

  it("SIGUSR1 does not end a step under timeout", async () => {
    const run = await start(`trap 'kill -HUP $!; wait $!; echo trapped' USR1; ${timed} & wait`)
    run.cli.kill("SIGUSR1")
    assert.deepStrictEqual(await run.outcome(), ["SIGHUP", "trapped"])
  })

  it("With job control and a trap, it signals its own jobs", async () => {
    const run = await start(`set -m; trap 'sleep 0.3; echo cleanup; kill $(jobs -p); wait' TERM; ${bare} & wait`)
    run.cli.kill("SIGTERM")
    assert.deepStrictEqual(await run.outcome(), ["cleanup", "SIGTERM"])
  })
})

it.for(["SIGUSR1", "SIGUSR2"] as const)("%s to the whole service leaves the command running", async (signal) => {
  const run = await start(
    `trap 'echo reopened' USR1 USR2; echo up; until [ -e stop ]; do sleep 0.05; done 2> /dev/null`
  )
  const watchdog = watchdogOf(run.cli)
  for (const pid of [watchdog, run.cli.pid]) process.kill(pid, signal)
  await waitFor(() => fs.readFileSync(path.join(run.folder, "journal"), "utf8").includes("reopened"))
  fs.writeFileSync(path.join(run.folder, "stop"), "")
  assert.include(await run.cli.ended, { code: 0, stderr: "" })
})

it("SIGUSR1 opens no debugger in a `dlock run` that is still waiting", async () => {
  const run = await start(bare)
  // Should it open one, then on a free port.
  const waiter = startCli(url, ["run", run.key, "--", "true"], { env: { NODE_OPTIONS: "--inspect-port=0" } })
  await waitFor(async () => /"waiting": ?1/.test((await runCli(url, ["inspect", run.key, "--json"])).stdout))
  waiter.kill("SIGUSR1")
  run.cli.kill("SIGTERM")
  assert.include(await waiter.ended, { code: 0, stderr: "" })
})

it("supervisord keeps its children at SIGUSR2, and stops them in order at SIGTERM", async () => {
  const run = await start(`exec "${ensureTool("supervisord")}" -c supervisord.conf > log`, 2)
  run.cli.kill("SIGUSR2")
  await waitFor(() => fs.readFileSync(path.join(run.folder, "log"), "utf8").includes("SIGUSR2"))
  run.cli.kill("SIGTERM")
  assert.deepStrictEqual(await run.outcome(), ["worker", "proxy"])
})

it.for([["true", 1], ["sleep 1 &", 2]] as const)(
  "After `%s`, scans of /proc are at most %i",
  async ([script, most]) => {
    const { file, lines } = makeJournal()
    // Only a full scan reads the entry of `dlock run` itself.
    const spy = `const fs = require("node:fs"), read = fs.readFileSync
fs.readFileSync = (name, options) => {
  if (name === "/proc/" + process.pid + "/stat") fs.appendFileSync(${JSON.stringify(file)}, "scan\\n")
  return read(name, options)
}`
    fs.writeFileSync(`${file}.cjs`, spy)
    const env = { NODE_OPTIONS: `--require "${file}.cjs"` }
    assert.include(await runCli(url, ["run", randomUUID(), "--", "sh", "-c", script], { env }), { code: 0, stderr: "" })
    assert.isNotEmpty(lines())
    assert.isAtMost(lines().length, most)
  }
)

describe("a module in NODE_OPTIONS", () => {
  const listeners = {
    "ignores it": (signal: string) => `process.on("${signal}", () => {})`,
    "exits": (signal: string) => `process.once("${signal}", () => process.exit(0))`,
    "starts to ignore it later": (signal: string) => `setImmediate(() => process.on("${signal}", () => {}))`
  }
  const preloading = (source: string) => {
    const file = `${makeJournal().file}.cjs`
    fs.writeFileSync(file, source)
    return { env: { NODE_OPTIONS: `--require "${file}"` } }
  }

  it.for(
    [
      ["SIGTERM", "ignores it", 143],
      ["SIGTERM", "starts to ignore it later", 143],
      ["SIGINT", "exits", 130],
      ["SIGQUIT", "ignores it", null]
    ] as const
  )("%s ends a `dlock run` that waits, even if the module %s", async ([signal, what, code]) => {
    const run = await start(bare)
    const waiter = startCli(url, ["run", run.key, "--", "echo", "ran"], preloading(listeners[what](signal)))
    await waitFor(async () => /"waiting": ?1/.test((await runCli(url, ["inspect", run.key, "--json"])).stdout))
    waiter.kill(signal)
    run.cli.kill("SIGTERM")
    assert.include(await waiter.ended, { code, stdout: "" })
  })

  it("SIGTERM ends `dlock board`, even if the module ignores it", async () => {
    const board = startCli(url, ["board"], preloading(listeners["ignores it"]("SIGTERM")))
    await board.printed
    board.kill("SIGTERM")
    assert.include(await board.ended, { code: 143 })
  })

  it("A command can finish after SIGTERM, even if the module exits", async () => {
    const command = ["sh", "-c", `trap "sleep 0.3; echo drained; exit 7" TERM; echo up; sleep 60 & wait`]
    const cli = startCli(url, ["run", randomUUID(), "--", ...command], preloading(listeners.exits("SIGTERM")))
    await cli.printed
    cli.kill("SIGTERM")
    assert.include(await cli.ended, { code: 7, stdout: "up\ndrained\n" })
  })
})
