/** Cancelling a shared job on the command line. */
import { assert, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import { onTestFinished } from "vitest"
import { redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { runCli } from "./support.js"

const url = redisUrl()

const connect = () => {
  const locks = DlockPromise.make({ url })
  onTestFinished(() => locks.close())
  return locks
}

/** Starts a job that ignores its signal, and hangs until the test ends. */
const startHung = async (locks: DlockPromise.Instance, id: string) => {
  const [started, ended] = [Promise.withResolvers<AbortSignal>(), Promise.withResolvers<void>()]
  onTestFinished(() => ended.resolve())
  const failure = locks.fanout(id, ({ signal }) => {
    started.resolve(signal)
    return ended.promise
  }).catch((error: unknown) => error)
  return { failure, signal: await started.promise }
}

it("`dlock inspect` names `dlock cancel`, which stops a hung job and fails its callers in all processes", async () => {
  const [id, leader, follower] = ["cli/hung", connect(), connect()]
  const { failure, signal } = await startHung(leader, id)
  const followed = follower.fanout(id, () => "restarted").catch((error: unknown) => error)
  await waitFor(async () => (await leader.inspect(id, "flight")).followers === 1)
  assert.match((await runCli(url, ["inspect", id])).stdout, /\n {2}To stop this shared job .*, use dlock cancel\.\n$/)

  assert.deepStrictEqual(await runCli(url, ["cancel", id]), {
    code: 0,
    stdout: `Cancelled the shared job "cli/hung".\n`,
    stderr: ""
  })
  for (const error of [await failure, await followed]) {
    assert.deepInclude(error, { _tag: "FanoutError", reason: "Cancelled" })
  }
  assert.strictEqual(signal.reason.name, "AbortError")
  assert.strictEqual(await follower.fanout(id, () => "new"), "new")
})

it("`dlock cancel --json` says whether a job was running, and leaves the cache alone", async () => {
  const [id, locks] = ["cli/cached", connect()]
  const ask = (value: string) => locks.fanout(id, () => value, { keep: "1 minute" })
  const cancel = async () => JSON.parse((await runCli(url, ["cancel", id, "--json"])).stdout)
  await ask("old")
  assert.deepStrictEqual(await cancel(), { id, wasRunning: false })
  await startHung(locks, id)
  assert.deepStrictEqual(await cancel(), { id, wasRunning: true })
  assert.strictEqual(await ask("new"), "old")
})

it("`dlock cancel` with an empty id is a mistake", async () => {
  const { code, stderr } = await runCli(url, ["cancel", ""])
  assert.strictEqual(code, 2)
  assert.include(stderr, "empty")
})
