/** Scripts of which Redis refuses one call and accepts the next, on a Redis in memory. */
import { assert, it } from "@effect/vitest"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/lua/script.js"
import { plainRelease } from "../support/leaving.js"
import { Redis } from "../support/lua/redis.js"

const now = 1_700_000_000_000
const keys = ["{k}:fence", "{k}:order"] as const
const terms = {
  notAfter: now + 5_000,
  ttlMillis: 10_000,
  subscribed: false,
  delayMillis: 0,
  inbox: "inbox",
  metadata: ""
}

const setup = () => {
  const redis = new Redis({ micros: () => 1_000 * now })
  const run = <In>({ args, lua }: Script<In, unknown>, input: In): string =>
    JSON.stringify(redis.call("EVAL", lua, "2", ...keys, ...args(input).map(String)))
  const claims = [{ keys, permits: 1, limit: 3 }]
  return {
    redis,
    run,
    acquire: (token: string) =>
      run(Lua.acquire, { ...terms, claims, token, livenessMillis: 1, wait: false, fence: 0, isProven: false }),
    refuse: (command: string, nth: number) => {
      let calls = 0
      redis.guard = (name) => name === command && ++calls === nth ? "NOPERM" : undefined
    }
  }
}

it("R8: A hash of another program stays unchanged if Redis refuses the first attempt to read it", () => {
  const { acquire, redis, refuse } = setup()
  redis.call("HSET", keys[0], "name", "foreign")
  refuse("HMGET", 1)
  assert.include(acquire("A"), "WRONGTYPE")
  assert.strictEqual(redis.call("HLEN", keys[0]), 1)
})

it("R44, R50: An adoption that stops after it has used the ticket leaves its permit free", () => {
  const { acquire, refuse, run } = setup()
  for (const token of ["A", "B", "C"]) assert.include(acquire(token), "Granted")
  run(Lua.leave, {
    locks: [keys],
    inbox: "inbox",
    items: [{ lock: 0, token: "C", ...plainRelease, reserveMillis: 5_000 }]
  })
  refuse("HSET", 2)
  assert.include(run(Lua.takeOver, { ...terms, keys, reservation: "C", token: "D" }), "NOPERM")
  assert.include(acquire("E"), "Granted")
  assert.include(acquire("F"), "Refused")
})
