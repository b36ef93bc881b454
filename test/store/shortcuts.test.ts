/** The shortcuts of free.lua on generated states: beside the general path, and beside the last release. */
import { assert, it } from "@effect/vitest"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import { Batch } from "../../src/internal/redis/sending/batch.js"
import { previous } from "../simulation/library.js"
import * as Random from "../simulation/random.js"
import type { Reply } from "../support/lua/interpreter.js"
import { Redis } from "../support/lua/redis.js"
import { without } from "./generalPath.js"

const generalPath = without(Lua.run, { grantFree: "false", releaseSole: "false, {}" }).lua

const inbox = "inbox"
const keysOf = (key: string): Lua.LockKeys => [`dlock:lock:{${key}}:fence`, `dlock:lock:{${key}}:order`]

/** The place of an error differs between versions, and so does the form of a reply without errors. */
const answersOf = (reply: Reply, count: number): ReadonlyArray<unknown> => {
  if (typeof reply === "number") return Array.from({ length: count }, () => 1)
  return JSON.parse(String(reply).replaceAll(/user_script:\d+/g, ""))[2]
}

const makeServer = (micros: () => number) => {
  const published: Array<string> = []
  const publish = (channel: string, message: string) => published.push(`${channel} ${message}`)
  const redis = new Redis({ micros, publish, receivers: () => 1 })
  redis.call("SET", keysOf("z")[0], "of another program")
  return {
    /** Redis refuses the write with this number, or none for 0. */
    run: (lua: string, { args, keys }: Batch, mark: string, refusedWrite = 0): Reply => {
      let writes = 0
      redis.guard = (_, command) => command.writes && ++writes === refusedWrite ? "NOPERM" : undefined
      return redis.call("EVAL", lua, String(keys.length), ...keys, ...args.map(String), mark)
    },
    state: () => ({
      published,
      keys: [...redis.database.entries]
        .filter(([, { expiresAt = Infinity }]) => expiresAt > micros() / 1000)
        .map(([key, { expiresAt, value }]) => [key, expiresAt, value instanceof Map ? [...value].sort() : value])
        .sort()
    })
  }
}

/** Requests for a few locks, most of them free. The clock also crosses full hours, and steps back. */
const makeHistory = (seed: number) => {
  const random = Random.make(seed)
  const held: Array<readonly [token: string, locks: string]> = []
  let [micros, tokens] = [1_700_002_700_000_000, 100]
  const add = (batch: Batch): void => {
    if (held.length > 0 && random.chance(0.5)) {
      const [[token, locks] = ["", ""]] = held.splice(random.index(held.length), 1)
      return batch.add("leave", [...locks].map(keysOf), token, [locks.length, 0, 0, 0])
    }
    const [token, locks] = [`A${tokens++}`, random.pick([..."abcdefz", "ab", "cde", "fz"])]
    const [permits, limit] = random.pick([[1, 1], [1, 1], [1, 1], [1, 3], [3, 3]] as const)
    const terms = Lua.packAcquireTerms({
      ...{ size: locks.length, permits, limit, notAfter: 2e12, livenessMillis: 3_000, metadata: "who 1" },
      ...{ ttlMillis: random.pick([3_000, 3_000, 300_000]), delayMillis: random.pick([0, 0, 2_000]) },
      ...{ wait: locks.length === 1 && random.chance(0.3), subscribed: true, isProven: false },
      fence: random.pick([0, 0, 0, micros + 7, micros - 900, micros + 60_000_000])
    })
    held.push([token, locks])
    batch.add("acquire", [...locks].map(keysOf), token, terms)
  }
  return {
    random,
    micros: () => micros,
    mark: random.pick(["highwater rw mark", "highwater rw mark", "highwater r mark", "highwater"]),
    next: (count: number): Batch => {
      micros += random.pick([0, 1, 900, 900, 40_000, 1_200_000, 4_000_000, 50_000_000, -30_000])
      const batch = new Batch([inbox])
      for (let i = 0; i < count; i++) add(batch)
      return batch
    }
  }
}

/** A grant or release without its fences, which the state shows. */
const usual = (answer: unknown): unknown =>
  Array.isArray(answer) && (answer[1] === "Granted" || /^\[(\["Holder"\],?)+\]$/.test(JSON.stringify(answer[1])))
    ? 1
    : answer

/** Without `#1`, the holder's name in a description does not count. Only a compaction removes it. */
const meaningOf = (state: unknown): string => JSON.stringify(state).replaceAll(/ A\d+"\](?!,\["#1")/g, " \"]")

it("R1, R21, R51: The shortcuts answer and write what the general path does", () => {
  let taken = 0
  for (let seed = 1; seed <= 100; seed++) {
    const { mark, micros, next } = makeHistory(seed)
    const [short, general] = [makeServer(micros), makeServer(micros)]
    for (let step = 0; step < 20; step++) {
      const batch = next(1)
      const [answer] = answersOf(short.run(Lua.run.lua, batch, mark), 1)
      const [expected] = answersOf(general.run(generalPath, batch, mark), 1)
      assert.notStrictEqual(expected, 1)
      assert.deepStrictEqual(usual(answer), usual(expected), `seed ${seed}, step ${step}`)
      assert.strictEqual(meaningOf(short.state()), meaningOf(general.state()), `seed ${seed}, step ${step}`)
      if (answer === 1) taken++
    }
  }
  assert.isAbove(taken, 500)
})

it("R44, R51: A batch answers and writes what it did in the previous release, also if Redis refuses one of its writes", () => {
  let refused = 0
  for (let seed = 1; seed <= 100; seed++) {
    const { mark, micros, next, random } = makeHistory(seed)
    const [present, former] = [makeServer(micros), makeServer(micros)]
    for (let step = 0; step < 20; step++) {
      const count = random.pick([1, 1, 4])
      const [batch, refusedWrite] = [next(count), random.chance(0.3) ? 1 + random.index(8) : 0]
      const answers = answersOf(present.run(Lua.run.lua, batch, mark, refusedWrite), count)
      const expected = answersOf(former.run(previous.Lua.run!.lua, batch, mark, refusedWrite), count)
      const withoutScript = (all: unknown) => JSON.stringify(all).replaceAll(/script: \w+/g, "")
      assert.strictEqual(withoutScript(answers), withoutScript(expected), `seed ${seed}, step ${step}`)
      assert.deepStrictEqual(present.state(), former.state(), `seed ${seed}, step ${step}`)
      if (JSON.stringify(answers).includes("NOPERM")) refused++
    }
  }
  assert.isAbove(refused, 100)
})

it("Without the permission for HMGET, a lock on a new key is granted, and its release is refused", () => {
  const redis = new Redis({ micros: () => 1.7e15 })
  redis.guard = (name) => name === "HMGET" ? "NOPERM" : undefined
  const answerTo = (...request: Parameters<Batch["add"]>): unknown => {
    const batch = new Batch([inbox])
    batch.add(...request)
    return answersOf(redis.call("EVAL", Lua.run.lua, "2", ...batch.keys, ...batch.args.map(String), "highwater"), 1)[0]
  }
  assert.strictEqual(answerTo("acquire", [keysOf("a")], "A", [1, 2e12, 300, 200, 0, 1, "who", 0, 1, 1, 0, 0]), 1)
  assert.include(JSON.stringify(answerTo("leave", [keysOf("a")], "A", [1, 0, 0, 0])), "NOPERM")
  assert.isString(redis.call("HGET", keysOf("a")[0], "#1"))
})
