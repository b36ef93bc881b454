/** Scripts for the floors. The server knows them from the start, so each call is one EVALSHA. */
import type { Redis } from "ioredis"

export interface Script {
  (keys: ReadonlyArray<string>, ...args: ReadonlyArray<string | number>): Promise<unknown>
}

export const load = async (client: Redis, lua: string): Promise<Script> => {
  const sha = String(await client.script("LOAD", lua))
  return (keys, ...args) => client.evalsha(sha, keys.length, ...keys, ...args)
}

export const compareAndDelete = `
if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end
return 0`

export const setAll = `
for _, key in ipairs(KEYS) do if redis.call("EXISTS", key) == 1 then return 0 end end
for _, key in ipairs(KEYS) do redis.call("SET", key, ARGV[1], "NX", "PX", ARGV[2]) end
return #KEYS`

export const compareAndDeleteAll = `
local deleted = 0
for _, key in ipairs(KEYS) do
  if redis.call("GET", key) == ARGV[1] then deleted = deleted + redis.call("DEL", key) end
end
return deleted`

/** The argument has a step for each key: a plus to acquire or a minus to release, and then a token. */
export const setOrDeleteEach = `
local width, done = #ARGV[1] / #KEYS, 0
for i, key in ipairs(KEYS) do
  local from = (i - 1) * width + 1
  local token = string.sub(ARGV[1], from + 1, i * width)
  if string.sub(ARGV[1], from, from) == "+" then
    if redis.call("SET", key, token, "NX", "PX", "10000") then done = done + 1 end
  elseif redis.call("GET", key) == token then
    done = done + redis.call("DEL", key)
  end
end
return done`

/**
 * Reads and writes the records of effect-dlock as a free lock must, but parses nothing. Each lock has two keys. The
 * steps are those of `setOrDeleteEach`, and the second argument is the entry of a holder.
 */
export const touchEachRecord = `
local call, sub, keys, steps, entry = redis.call, string.sub, KEYS, ARGV[1], ARGV[2]
local width, key, done = 2 * #steps / #keys, 1, 0
for from = 1, #steps, width do
  local record, token = keys[key], sub(steps, from + 1, from + width - 1)
  local found = call("HMGET", record, "#", "#1")
  if sub(steps, from, from) == "-" then
    done = done + call("HDEL", record, "#1", token)
  elseif not found[2] then
    call("HSET", record, "#", "2 0 0 1 1800090000000 1800000000000000 0 " .. token, "#1", entry)
    done = done + 1
  end
  key = key + 2
end
return done`

/** Renews the locks that the token still holds. */
export const renewAll = `
local renewed = 0
for _, key in ipairs(KEYS) do
  if redis.call("GET", key) == ARGV[1] then renewed = renewed + redis.call("PEXPIRE", key, ARGV[2]) end
end
return renewed`

/** Takes a permit at once, or a place in the queue. It does not handle crashes. */
export const enter = `
if tonumber(redis.call("GET", KEYS[1]) or 0) < tonumber(ARGV[1]) then redis.call("INCR", KEYS[1]) return 1 end
redis.call("RPUSH", KEYS[2], ARGV[2], ARGV[3])
return 0`

/** Passes the permit to the first waiter in the queue, by a message to its process. */
export const leave = `
local next = redis.call("LPOP", KEYS[2], 2)
if next then return redis.call("PUBLISH", next[1], next[2]) end
return redis.call("DECR", KEYS[1])`

/** Returns 1 to the leader. The others get a message on the channel that they have named. */
export const join = `
if redis.call("SET", KEYS[1], 1, "NX", "PX", 10000) then return 1 end
redis.call("SADD", KEYS[2], ARGV[1])
return 0`

export const finish = `
for _, channel in ipairs(redis.call("SMEMBERS", KEYS[2])) do redis.call("PUBLISH", channel, ARGV[1]) end
return redis.call("DEL", KEYS[1], KEYS[2])`
