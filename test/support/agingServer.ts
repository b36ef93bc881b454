/** Runs age.lua on the fake Redis, for a test that decides what the server says about itself. */
import * as Result from "effect/Result"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import { Redis } from "./lua/redis.js"

export const makeAgingServer = (millis: () => number) => {
  /** With a `node` it belongs to a cluster. The uptime is negative after the clock has stepped back. */
  const about = { run: "a", former: "00", history: "1", node: "", role: "master", uptimeSeconds: -5 }
  const info = () =>
    [
      `redis_mode:${about.node === "" ? "standalone" : "cluster"}`,
      `run_id:${about.run}`,
      `uptime_in_seconds:${about.uptimeSeconds}`,
      `role:${about.role}`,
      `master_replid:${about.history}`,
      `master_replid2:${about.former}\r\n`
    ].join("\r\n")
  let scripts = 0
  // Each script has a time of its own, within the millisecond.
  const micros = () => 1_000 * millis() + scripts
  const redis = new Redis({ micros, info, node: () => about.node || undefined, receivers: () => 0, publish: () => 0 })
  const age = (input: Lua.AgeInput) => {
    scripts++
    const reply = redis.call("EVAL", Lua.age.lua, "1", ...Lua.age.keys(input), ...Lua.age.args(input).map(String))
    return Result.getOrThrow(Lua.age.decode(reply))[1]
  }
  return { about, age, redis }
}
