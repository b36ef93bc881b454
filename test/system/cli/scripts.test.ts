/** Ordinary shell scripts under `dlock run`, against each way to end. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import * as fs from "node:fs"
import * as path from "node:path"
import { onTestFinished } from "vitest"
import { freezeProcess, thawProcess } from "../../support/children.js"
import { needsLinux, redisUrl } from "../../support/needs.js"
import { startProxy } from "../../support/proxy.js"
import { waitFor } from "../../support/until.js"
import { makeJournal, startCli, watchdogOf } from "./support.js"

const url = redisUrl()

const withDlock = <A, E>(effect: Effect.Effect<A, E, Dlock.Dlock>) =>
  Effect.runPromise(Effect.provide(effect, Dlock.layerRedis({ url })))

/** Records its start and its signals. It ends only when its script is deleted, or by SIGKILL. */
const step = `exec >/dev/null 2>&1
trap 'echo "signal $1" >> journal' TERM INT
echo "start $1 $$" >> journal
while [ -e step ]; do sleep 0.1; done
echo "finish $1" >> journal`

/** Each runs one step with its own name. */
const scripts = {
  pipe: "sh step pipe | cat",
  timeout: "timeout 100 sh step timeout; true",
  xargs: "echo xargs | xargs -P 2 -n 1 sh step",
  npm: "npm --no-update-notifier --silent start",
  background: "sh step background & wait",
  jobControl: "set -m; sh step jobControl & wait"
}

const runs = (pid: number | string): boolean => {
  try {
    return !/\) [ZX] /.test(fs.readFileSync(`/proc/${pid}/stat`, "latin1"))
  } catch {
    return false
  }
}

/** Runs the script in a folder of its own, and waits until its steps have started. */
const start = async (script: string, { steps = 1, ttl = "3s" } = {}) => {
  const { file, lines } = makeJournal()
  const folder = path.dirname(file)
  fs.writeFileSync(path.join(folder, "step"), step)
  fs.writeFileSync(path.join(folder, "package.json"), JSON.stringify({ scripts: { start: "sh step npm; true" } }))
  const proxy = await startProxy(Number(new URL(url).port))
  onTestFinished(proxy.close)
  const key = randomUUID()
  // Bash reads .bashrc if its standard input is a socket, as the pipes of Node are.
  const command = ["bash", "--norc", "-c", `cd "$0"; echo $$; ${script}`, folder]
  const cli = startCli(proxy.url, ["run", key, "--ttl", ttl, "--", ...command])
  const firstPid = parseInt(await cli.printed)
  const entries = (event: string) => lines().map((line) => line.split(" ")).filter(([kind]) => kind === event)
  await waitFor(() => entries("start").length === steps)
  return {
    cli,
    firstPid,
    key,
    proxy,
    stepsWith: (event: "signal" | "finish") => entries(event).map(([, name]) => name),
    runningSteps: () => entries("start").filter(([, , pid]) => runs(pid!)).map(([, name]) => name),
    finishSteps: () => fs.rmSync(path.join(folder, "step"))
  }
}

type Run = Awaited<ReturnType<typeof start>>
type Ending = readonly [name: string, code: number | null, end: (run: Run) => unknown]

const release: Ending = ["a release", 76, ({ key }) => withDlock(Dlock.askRelease(key))]
const deadWatchdog: Ending = ["the watchdog's death", 76, ({ cli }) => process.kill(watchdogOf(cli), "SIGKILL")]
const forcedRelease: Ending = ["a forced release", 76, ({ key }) => withDlock(Dlock.forceRelease(key))]

describe("each kind of script", () => {
  // They run side by side in one command, so that each ending has to wait for only one lease.
  const names = Object.keys(scripts)
  const all = `${Object.values(scripts).map((script) => `bash --norc -c '${script}'`).join(" | ")} & wait`

  it.for<Ending>([
    ["the end of the first process", 137, ({ firstPid }) => process.kill(firstPid, "SIGKILL")],
    ["SIGTERM", 143, ({ cli }) => cli.kill("SIGTERM")],
    ["SIGINT", 130, ({ cli }) => cli.kill("SIGINT")],
    release,
    deadWatchdog,
    ["an outage", 76, ({ proxy }) => proxy.stall()],
    ["the death of `dlock run`", null, ({ cli }) => cli.kill("SIGKILL")],
    ["a freeze of `dlock run`", 76, ({ cli }) => freezeProcess(cli.pid)]
  ])(
    "G7: After %s, every step is signalled, and ends before the next holder starts",
    async ([, code, end], context) => {
      needsLinux(context, "/proc")
      const run = await start(all, { steps: names.length })
      assert.sameMembers(run.runningSteps(), names)
      const besideNextHolder = withDlock(Dlock.withLock(Effect.sync(run.runningSteps), run.key))
      await end(run)
      assert.deepStrictEqual(await besideNextHolder, [])
      assert.includeMembers(run.stepsWith("signal"), names)
      thawProcess(run.cli.pid)
      run.proxy.heal()
      assert.strictEqual((await run.cli.ended).code, code)
    }
  )
})

describe("processes that outlive the first one", () => {
  it("Output through a process substitution is complete", async () => {
    const { cli } = await start("seq 200 > >(sleep 0.5; wc -l)", { steps: 0 })
    const { code, stderr, stdout } = await cli.ended
    assert.deepStrictEqual([code, stderr, Number(stdout.split("\n")[1])], [0, "", 200])
  })

  it("A background job is stopped with one warning, under a lease that is renewed until then", async () => {
    const run = await start("sh step left & exit 7", { ttl: "2s" })
    const { code, stderr } = await run.cli.ended
    assert.match(stderr, /^dlock: warning: stopping the processes that still run 3s after .*\n$/)
    assert.deepStrictEqual([code, run.stepsWith("signal")], [7, ["left"]])
  })

  it.for(["SIGTERM", "SIGINT"] as const)(
    "Workers get %s once, and a ttl to drain under the lock",
    async (signal, context) => {
      needsLinux(context, "/proc")
      const run = await start(`set -m; sh step direct & ${scripts.npm} & trap "exit 5" TERM INT; wait`, {
        steps: 2,
        ttl: "1m"
      })
      run.cli.kill(signal)
      await waitFor(() => !runs(run.firstPid))
      // Longer than they would get without the signal.
      await new Promise((resolve) => setTimeout(resolve, 3500))
      assert.lengthOf((await withDlock(Dlock.inspect(run.key))).holders, 1)
      run.finishSteps()
      const { code, stderr } = await run.cli.ended
      assert.strictEqual(code, 5)
      assert.match(stderr, signal === "SIGINT" ? /^dlock: waiting for .*"sh".* Ctrl-C again to stop them\.\n$/ : /^$/)
      assert.sameMembers(run.stepsWith("signal"), ["direct", "npm"])
      assert.sameMembers(run.stepsWith("finish"), ["direct", "npm"])
    }
  )

  it("A second Ctrl-C ends a background job, which ignores SIGINT", async () => {
    const run = await start("sh step left & wait", { ttl: "5m" })
    const pressing = setInterval(() => run.cli.kill("SIGINT"), 300)
    onTestFinished(() => clearInterval(pressing))
    await waitFor(() => run.stepsWith("signal").length > 0)
    clearInterval(pressing)
    run.finishSteps()
    assert.include((await run.cli.ended).stderr, "stopping the processes")
  })

  it.for([release, forcedRelease, deadWatchdog])(
    "The time to drain ends at once with %s",
    async ([, code, end], context) => {
      needsLinux(context, "/proc")
      const run = await start(scripts.jobControl, { ttl: "5m" })
      run.cli.kill("SIGTERM")
      await waitFor(() => !runs(run.firstPid) && run.stepsWith("signal").length === 1)
      await end(run)
      await waitFor(() => run.stepsWith("signal").length === 2)
      run.finishSteps()
      assert.strictEqual((await run.cli.ended).code, code)
    }
  )
})
