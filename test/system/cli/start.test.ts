/** How `dlock run` starts its command after waiting in the queue, and how it cleans up afterwards. */
import { assert, describe, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { inject, onTestFinished } from "vitest"
import { needsLinux, redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import type { Cli } from "./support.js"
import { makeJournal, runCli, startCli, watchdogOf } from "./support.js"

const url = redisUrl()

const waitingFor = async (key: string): Promise<number> =>
  JSON.parse((await runCli(url, ["inspect", key, "--json"])).stdout).waiting

/** Holds the key until the returned command ends. */
const startHolder = async (key: string): Promise<Cli> => {
  const holder = startCli(url, ["run", key, "--", "sh", "-c", "echo held; exec sleep 60"])
  await holder.printed
  return holder
}

/** A copy of the program, as a release that the next deploy deletes. */
const copyProgram = (): string => {
  const { file } = makeJournal()
  const copy = `${file}-release/bin/dlock.cjs`
  fs.mkdirSync(path.dirname(copy), { recursive: true })
  fs.copyFileSync(inject("cli"), copy)
  fs.copyFileSync(path.join(path.dirname(inject("cli")), "../package.json"), `${file}-release/package.json`)
  return copy
}

describe("a command that waited in the queue", () => {
  it("A queued command runs even if the files of `dlock` were deleted while it waited", async () => {
    const holder = await startHolder("start/deleted")
    const file = copyProgram()
    const waiter = startCli(url, ["run", "start/deleted", "--", "echo", "ran"], { file })
    await waitFor(async () => await waitingFor("start/deleted") === 1)
    fs.rmSync(path.dirname(path.dirname(file)), { recursive: true })
    holder.kill("SIGTERM")
    assert.deepStrictEqual(await waiter.ended, { code: 0, stdout: "ran\n", stderr: "" })
  })

  it("A queued command does not start if its watchdog has died, and the exit code is 126", async (context) => {
    needsLinux(context, "/proc")
    const holder = await startHolder("start/unwatched")
    const waiter = startCli(url, ["run", "start/unwatched", "--", "echo", "ran"])
    await waitFor(async () => await waitingFor("start/unwatched") === 1)
    process.kill(watchdogOf(waiter), "SIGKILL")
    holder.kill("SIGTERM")
    assert.deepStrictEqual(await waiter.ended, {
      code: 126,
      stdout: "",
      stderr: "dlock: The command was not started: its watchdog has died.\n"
    })
  })
})

describe("a command that has ended", () => {
  it("`dlock run` releases its lock at once, even if a zombie remains in the command's process group", async (context) => {
    needsLinux(context, "`setsid`")
    const { file, lines } = makeJournal()
    onTestFinished(() => lines().forEach((pid) => process.kill(Number(pid), "SIGKILL")))
    // `true` stays in the group. Its parent leaves the group, and never asks for its exit code.
    const parent = `true & exec setsid sh -c 'echo $$ >> "$0"; exec sleep 100' "$0"`
    const script = `(${parent}) >/dev/null 2>&1 & while ! [ -s "$0" ]; do sleep 0.1; done`
    const startedAt = Date.now()
    const { code } = await runCli(url, ["run", "start/zombie", "--ttl", "5m", "--", "sh", "-c", script, file])
    assert.strictEqual(code, 0)
    // A living process would get a fifth of the ttl to stop.
    assert.isBelow(Date.now() - startedAt, 30_000)
    assert.strictEqual((await runCli(url, ["run", "start/zombie", "--wait", "0s", "--", "true"])).code, 0)
  })
})
