/** What `dlock run` and the programs next to it must agree on: flags and variables for a whole fleet. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import type { RedisServer } from "../../support/redisServer.js"
import { startRedis } from "../../support/redisServer.js"
import { runCli, startCli } from "./support.js"

let server: RedisServer

beforeAll(async () => {
  server = await startRedis()
})

afterAll(() => server.stop())

const tryRun = (key: string, flags: ReadonlyArray<string>, env: Readonly<Record<string, string>> = {}) =>
  runCli(server.url, ["run", key, "--wait", "0", ...flags, "--", "echo", "ran"], { env })

describe("dlock run", () => {
  it("`dlock run` does not acquire a lock during the grace after a restart of Redis", async () => {
    await server.restart()
    const run = ["run", "restart", "--wait", "100ms"]
    const byVariable = await runCli(server.url, [...run, "--", "echo", "ran"], {
      env: { DLOCK_GRACE_AFTER_RESTART: "1h" }
    })
    assert.deepStrictEqual([byVariable.code, byVariable.stdout], [69, ""])
    assert.include(byVariable.stderr, "grants no new locks")
    assert.strictEqual(
      (await runCli(server.url, [...run, "--grace-after-restart", "1h", "--", "echo", "ran"])).code,
      69
    )
    const flagWins = await tryRun("restart", ["--grace-after-restart", "0"], { DLOCK_GRACE_AFTER_RESTART: "1h" })
    assert.deepStrictEqual(flagWins, { code: 0, stdout: "ran\n", stderr: "" })
  })

  it("`dlock run` shortens its default ttl to a short grace, and refuses a longer --ttl", async () => {
    const env = { DLOCK_GRACE_AFTER_RESTART: "3s" }
    const waits = ["run", "short", "--", "echo", "ran"]
    assert.deepInclude(await runCli(server.url, waits, { env }), { code: 0, stdout: "ran\n" })
    const { code, stderr } = await tryRun("short", ["--ttl", "4s"], env)
    assert.strictEqual(code, 2)
    assert.match(stderr, /DLOCK_GRACE_AFTER_RESTART/)
  })

  it("`dlock run` fails without the confirmation of replicas when DLOCK_REPLICAS is set", async () => {
    const { code, stderr, stdout } = await tryRun("replicas", [], { DLOCK_REPLICAS: "1" })
    assert.deepStrictEqual([code, stdout], [69, ""])
    assert.match(stderr, /0 of 1/)
  })

  it("`dlock run` takes its lock delay from DLOCK_LOCK_DELAY", async () => {
    const env = { DLOCK_LOCK_DELAY: "2 min" }
    const holder = startCli(server.url, ["run", "delay", "--", "sh", "-c", "echo held; exec sleep 60"], { env })
    await holder.printed
    const { holders: [first] } = JSON.parse((await runCli(server.url, ["inspect", "delay", "--json"])).stdout)
    assert.strictEqual(first.lockDelayMillis, 120_000)
    holder.kill("SIGTERM")
    await holder.ended
  })

  it("`dlock run` prefers --prefix to DLOCK_PREFIX", async () => {
    const env = { DLOCK_PREFIX: "shop" }
    const holder = startCli(server.url, ["run", "prefix", "--", "sh", "-c", "echo held; exec sleep 60"], { env })
    await holder.printed
    assert.strictEqual((await tryRun("prefix", [])).code, 0)
    assert.strictEqual((await tryRun("prefix", ["--prefix", "shop"], { DLOCK_PREFIX: "another" })).code, 75)
    holder.kill("SIGTERM")
    await holder.ended
  })

  it("`dlock run` and `dlock ls` warn once of a prefix with a line break, and do not trim it", async () => {
    const env = { DLOCK_PREFIX: "crlf\r" }
    const warning = /^dlock: warning: The value of --prefix or DLOCK_PREFIX has [^\r\n]*: "crlf\\r"\.[^\r\n]*\n$/
    const { code, stderr, stdout } = await tryRun("line break", ["--hold", "5m"], env)
    assert.deepStrictEqual([code, stdout], [0, "ran\n"])
    assert.match(stderr, warning)
    const listed = await runCli(server.url, ["ls"], { env })
    assert.include(listed.stdout, "line break")
    assert.match(listed.stderr, warning)
    assert.deepStrictEqual(await tryRun("line break", ["--prefix", "crlf"]), { code: 0, stdout: "ran\n", stderr: "" })
  })

  it("`dlock run` names the environment variable that has an invalid value", async () => {
    const { code, stderr } = await tryRun("invalid", [], { DLOCK_LOCK_DELAY: "90" })
    assert.strictEqual(code, 2)
    assert.match(stderr, /DLOCK_LOCK_DELAY: "90".*"90s" or "90ms"/)
  })
})

describe("dlock run --hold", () => {
  it("--hold reserves the key after a short command, so a host with a late clock does not run it again", async () => {
    assert.strictEqual((await tryRun("nightly", ["--hold", "5m"])).stdout, "ran\n")
    assert.strictEqual((await tryRun("nightly", ["--hold", "5m"])).code, 75)
  })

  it("--hold keeps the key reserved after `dlock` is killed", async () => {
    const args = ["run", "died", "--ttl", "1s", "--hold", "5m", "--", "sh", "-c", "echo held; exec sleep 60"]
    const holder = startCli(server.url, args)
    await holder.printed
    holder.kill("SIGKILL")
    await new Promise((resolve) => setTimeout(resolve, 1500))
    assert.strictEqual((await tryRun("died", [])).code, 75)
  })

  it("`dlock run --hold` stops the command when the lock is lost, and does not run it again", async () => {
    const holder = startCli(server.url, ["run", "lost", "--hold", "1s", "--", "sh", "-c", "echo held; exec sleep 60"])
    await holder.printed
    await runCli(server.url, ["release", "lost", "--force"])
    const { code, stderr, stdout } = await holder.ended
    assert.deepStrictEqual([code, stdout], [76, "held\n"])
    assert.match(stderr, /another process released it/)
  })
})
