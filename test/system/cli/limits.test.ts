/** The times that `dlock run` derives from its flags, on both sides of the constants that limit them. */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import type { RedisServer } from "../../support/redisServer.js"
import { startRedis } from "../../support/redisServer.js"
import { watchCommands } from "../../support/redisSpy.js"
import { runCli, startCli } from "./support.js"

let server: RedisServer

beforeAll(async () => {
  server = await startRedis()
})

afterAll(() => server.stop())

it.for([["3s", "750ms"], ["5m", "1s"]] as const)("With --ttl %s, replicas have %s to confirm", async ([ttl, time]) => {
  const { stderr } = await runCli(server.url, [
    "run",
    ttl,
    "--ttl",
    ttl,
    "--replicas",
    "1",
    "--wait",
    "0",
    "--",
    "true"
  ])
  assert.include(stderr, `(${time})`)
})

it.for([["20s", 20_000], ["1h", 30_000]] as const)(
  "With a grace of %s, the default ttl is %i ms",
  async ([grace, ttl]) => {
    const args = ["run", grace, "--grace-after-restart", grace, "--wait", "100ms", "--", "true"]
    const { seen } = await watchCommands(server.url, () => runCli(server.url, args))
    assert.include(seen.flatMap(({ args, source }) => source === "lua" ? [] : args), String(ttl))
  }
)

it("After SIGTERM, the children of a command get 3 seconds even if the ttl is shorter", async () => {
  const script = `(trap "" TERM; echo started; exec sleep 60) & wait`
  const cli = startCli(server.url, ["run", "drain", "--ttl", "2s", "--", "sh", "-c", script])
  await cli.printed
  cli.kill("SIGTERM")
  assert.include((await cli.ended).stderr, "stopping the processes that still run 3s after")
})
