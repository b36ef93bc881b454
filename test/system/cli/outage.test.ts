/** What a waiting `dlock run` does when Redis fails. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Redis } from "ioredis"
import { onTestFinished } from "vitest"
import { startProxy } from "../../support/proxy.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { startCli } from "./support.js"

const setUp = async () => {
  const server = await startRedis()
  const proxy = await startProxy(server.port)
  const admin = new Redis(server.url)
  const locks = ManagedRuntime.make(Dlock.layerRedis({ url: server.url }))
  onTestFinished(async () => {
    admin.disconnect()
    await locks.dispose()
    await proxy.close()
    await server.stop()
  })
  const holder = startCli(proxy.url, ["run", "key", "--ttl", "5m", "--", "sh", "-c", "echo held; exec sleep 100"])
  await holder.printed
  const run = (...flags: ReadonlyArray<string>) => startCli(proxy.url, ["run", "key", ...flags, "--", "echo", "ran"])
  const untilWaiting = (count: number) =>
    waitFor(async () => (await locks.runPromise(Dlock.inspect("key"))).waiting === count)
  return { admin, holder, proxy, run, untilWaiting }
}

describe("a command that waits without a limit", () => {
  it("A queued command runs once after an outage that ends a wait with a limit", async () => {
    const { holder, proxy, run, untilWaiting } = await setUp()
    const waiters = [run("--ttl", "2s"), run("--ttl", "2s", "--hold", "10ms")]
    // With its longer ttl, this one is the last to lose its place in the queue.
    const limited = run("--ttl", "10s", "--wait", "5m")
    await untilWaiting(3)
    proxy.refuse()
    proxy.killAll()
    assert.include(await limited.ended, { code: 69, stdout: "" })
    proxy.accept()
    await untilWaiting(2)
    holder.kill("SIGTERM")
    assert.strictEqual((await holder.ended).code, 143)
    for (const { ended } of waiters) assert.deepStrictEqual(await ended, { code: 0, stdout: "ran\n", stderr: "" })
  })

  it("A queued command exits with code 69 if Redis refuses permanently", async () => {
    const { admin, run, untilWaiting } = await setUp()
    const waiter = run("--ttl", "2s")
    await untilWaiting(1)
    await admin.call("ACL", "SETUSER", "default", "-@scripting")
    assert.include(await waiter.ended, { code: 69, stdout: "" })
  })

  it("A command exits with code 69 if Redis refuses writes from the start", async () => {
    const { admin, run } = await setUp()
    await admin.config("SET", "min-replicas-to-write", "1")
    assert.include(await run().ended, { code: 69, stdout: "" })
  })
})
