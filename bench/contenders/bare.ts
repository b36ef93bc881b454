/** Two bare commands with ioredis: no queue, no renewal, no fencing, and no report of a loss. */
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import type { Contender } from "../contender.js"
import { counted } from "../support/counting.js"
import { cycles, multis } from "../support/loops.js"

const ttlMillis = 10_000

const setAll = `
for _, key in ipairs(KEYS) do if redis.call("EXISTS", key) == 1 then return 0 end end
for _, key in ipairs(KEYS) do redis.call("SET", key, ARGV[1], "NX", "PX", ARGV[2]) end
return #KEYS`

const compareAndDelete = `
if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end
return 0`

const compareAndDeleteAll = `
local deleted = 0
for _, key in ipairs(KEYS) do
  if redis.call("GET", key) == ARGV[1] then deleted = deleted + redis.call("DEL", key) end
end
return deleted`

/** Returns a function that runs the script, and fails unless that has changed all of its keys. */
const load = async (client: Redis, lua: string) => {
  const sha = String(await client.script("LOAD", lua))
  return async (keys: ReadonlyArray<string>, ...args: ReadonlyArray<string | number>) => {
    if (await client.evalsha(sha, keys.length, ...keys, ...args) !== keys.length) throw new Error(`${keys} failed`)
  }
}

export const bare: Contender = {
  name: "bare commands",
  options: "ioredis 6, `SET key token NX PX ttl` and a script that compares and deletes. For several keys, two scripts",
  open: async (url) => {
    const client = new (counted(Redis))(url)
    const release = await load(client, compareAndDelete)
    const acquireAll = await load(client, setAll)
    const releaseAll = await load(client, compareAndDeleteAll)
    return {
      cycle: cycles(async (key) => {
        const token = randomUUID()
        if (await client.set(key, token, "PX", ttlMillis, "NX") !== "OK") throw new Error(`${key} is not free`)
        return () => release([key], token)
      }),
      multi: multis(async (keys) => {
        const token = randomUUID()
        await acquireAll(keys, token, ttlMillis)
        return () => releaseAll(keys, token)
      })
    }
  }
}
