/** Batches and shortcuts, compared with the single requests that they stand for, on Redis in memory. */
import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/lua/script.js"
import { Batch } from "../../src/internal/redis/sending/batch.js"
import { inFull, ownReply, partsOf } from "../simulation/batches.js"
import { previous } from "../simulation/library.js"
import * as Random from "../simulation/random.js"
import { plainRelease } from "../support/leaving.js"
import type { Reply } from "../support/lua/interpreter.js"
import { isError } from "../support/lua/interpreter.js"
import { Redis } from "../support/lua/redis.js"
import { without } from "./generalPath.js"

const inboxes = ["inbox:A", "inbox:B"] as const
/** One grace lasts, and the other one has just ended. */
const graces = ["grace 100 0 run former history ", "grace 0 0 run former history "]
const ownScripts = [Lua.acquire, Lua.leave, Lua.join, Lua.finish, Lua.readCached]
const keysOf = (key: string): Lua.LockKeys => [`dlock:lock:{${key}}:fence`, `dlock:lock:{${key}}:order`]

/** A Redis, and all that it has published. */
const makeServer = (micros: () => number, scripts: Pick<typeof Lua, "acquire" | "leave"> = Lua) => {
  const published: Array<string> = []
  const redis = new Redis({
    micros,
    info: () => "run_id:other master_replid:other",
    receivers: (channel) => Number(channel === inboxes[0]),
    publish: (channel, message) => published.push(`${channel} ${message}`)
  })
  const stateOf = () =>
    [...redis.database.entries].flatMap(([key, { expiresAt, value }]) =>
      // Redis deletes an expired key when a command asks for it.
      expiresAt !== undefined && expiresAt <= micros() / 1000
        ? []
        : [[key, expiresAt, value instanceof Map ? [...value].sort() : value]]
    ).sort()
  return { redis, published, scripts, stateOf }
}

type Server = ReturnType<typeof makeServer>

/** The reply as values of JavaScript. The scripts reply as JSON, unless a payload can be long. */
const valueOf = (reply: Reply): Reply => typeof reply === "string" && reply.startsWith("[") ? JSON.parse(reply) : reply

/**
 * Runs the requests together on one server, and one after the other on the other. Returns how many have the answer 1,
 * and how many must be sent again alone.
 */
const compare = (
  script: typeof Lua.run | typeof Lua.runFlights | typeof Lua.runReads,
  [keys, args]: readonly [keys: ReadonlyArray<string>, args: ReadonlyArray<string>],
  place: string,
  together: Server,
  apart: Server
): { readonly usual: number; readonly alone: number } => {
  const command = [String(keys.length), ...keys, ...args]
  const parts = partsOf(["EVALSHA", script.sha, ...command])
  // SAFETY: that is what these scripts reply.
  const reply = inFull(valueOf(together.redis.call("EVAL", script.lua, ...command)), parts.length) as Array<
    Array<Reply>
  >
  const answers = reply.at(-1)!
  const alone: Array<ReadonlyArray<string>> = []
  parts.forEach((part, i) => {
    const own = ["EVAL", ownScripts.find(({ sha }) => sha === part.own[1])!.lua, ...part.own.slice(2)]
    if (answers[i] === 0) return alone.push(own)
    // The requests of a batch all see the high-water mark as the script found it.
    apart.redis.database.delete("mark")
    const expected = JSON.parse(JSON.stringify(valueOf(apart.redis.call(...own))))
    const actual = JSON.parse(JSON.stringify(ownReply(part, [...reply.slice(0, -1), [answers[i]!]])))
    if ("err" in expected) assert.strictEqual(actual.err?.split(" ")[0], expected.err.split(" ")[0])
    else assert.deepStrictEqual(actual.map(String), expected.map(String), `${place}: ${part.own.slice(3).join(" ")}`)
  })
  for (const command of alone) assert.deepStrictEqual(together.redis.call(...command), apart.redis.call(...command))
  for (const { redis } of [together, apart]) redis.database.delete("mark")
  assert.deepStrictEqual(together.stateOf(), apart.stateOf(), place)
  assert.deepStrictEqual(together.published, apart.published)
  return { usual: answers.filter((answer) => answer === 1).length, alone: alone.length }
}

it("R8, R51, R66: reads that are sent together have the same answers and effects as one after the other", () => {
  const finishedAt = 1.7e12
  for (const age of [0, 50, 99, 100, 150, 200]) {
    const micros = () => 1000 * (finishedAt + age)
    const servers = [makeServer(micros), makeServer(micros)] as const
    for (const { redis } of servers) {
      redis.call("SET", "foreign:state", "of another program")
      for (const [id, keep] of [["success", "100"], ["failure", "0"]] as const) {
        const fields = { "#kept": "run", "#keep": keep, "#cache": "run 100 100 0 0", run: `d 0 ${finishedAt}` }
        redis.call("HSET", `${id}:state`, ...Object.entries(fields).flat())
        redis.call("HSET", `${id}:outcomes`, "run", id)
      }
      redis.isFull = true
    }
    const batch = new Batch([])
    for (const terms of [[100, 0, 0, 100], [100, 100, 1, 200], [10, 50, 0, 99], [100, 100, 0, 200]]) {
      for (const id of ["success", "foreign", "missing", "failure"]) {
        batch.add(Lua.readCached.name, [[`${id}:state`, `${id}:outcomes`]], "", terms)
      }
    }
    compare(Lua.runReads, [batch.keys, batch.args.map(String)], `at ${age} ms`, ...servers)
    const withoutStale = ["2", "success:state", "success:outcomes", "100", "0", "0", "100"]
    assert.include(
      String(servers[0].redis.call("EVAL", Lua.readCached.lua, ...withoutStale)),
      age <= 100 ? `Found,${age},100` : "Gone"
    )
  }
})

it("R8, R51: requests that are sent together have the same answers and effects as one after the other", () => {
  const counts = { usual: 0, usualForSeveral: 0, inGroups: 0 }
  for (let seed = 1; seed <= 100; seed++) {
    const random = Random.make(seed)
    let micros = 1.7e15
    const servers = [makeServer(() => micros), makeServer(() => micros)] as const
    for (const { redis } of servers) redis.call("SET", keysOf("z")[0], "of another program")
    const tokens: Array<readonly [token: string, locks: string]> = []
    const pickLocks = () => random.pick([..."abcdefghz", "ab", "hij", "ij", "kl", "kl", "kz"])
    const pickTerms = () => {
      const notAfter = Math.floor(micros / 1000) + random.pick([1_000, 1_000, 1_000, -1])
      const fence = random.chance(0.3) ? random.pick([micros + 7, micros - 900, micros - 500_000]) : 0
      const [permits, limit] = random.pick([[1, 1], [1, 1], [1, 1], [1, 1], [1, 3], [2, 3], [4, 3]] as const)
      const [subscribed, delayMillis] = random.pick([[1, 0], [0, 0], [1, 50]] as const)
      const rest = [subscribed, "who", fence, permits, limit, Number(fence > 0 && random.chance(0.3)), delayMillis]
      return { first: [notAfter, 300, 200], wait: random.pick([0, 1]), rest }
    }
    for (let step = 0; step < 30; step++) {
      micros += random.pick([1, 900, 40_000, 400_000])
      const inbox = random.pick(inboxes)
      const [isFull, hasGrace, mayWrite] = [random.chance(0.1), random.chance(0.2), random.chance(0.95)]
      for (const { redis } of servers) {
        redis.isFull = isFull
        redis.guard = (name) => name === "HSET" && !mayWrite ? "NOPERM" : undefined
      }
      const batch = new Batch([inbox])
      const sizes: Array<number> = []
      let terms = pickTerms()
      for (let left = 1 + random.index(6); left > 0; left--) {
        const known = random.chance(0.5) && tokens.length > 0 ? random.pick(tokens) : undefined
        const [token, locks] = known ?? [`${inbox.slice(-1)}${100 + tokens.length}`, pickLocks()]
        if (known === undefined) tokens.push([token, locks])
        const [keys, size] = [[...locks].map(keysOf), locks.length]
        sizes.push(size)
        if (known !== undefined && random.chance(0.8)) {
          // A full Redis refuses to keep what is left, unless the script has written before.
          const [plain, tombstoneUntil] = [[0, 0, 0], Math.floor(micros / 1000) + 300]
          const left = isFull
            ? plain
            : random.pick([plain, plain, plain, [0, 0, 1], [0, 500, 0], [tombstoneUntil, 0, 0]])
          batch.add("leave", keys, token, [size, ...left])
          continue
        }
        if (random.chance(0.5)) terms = pickTerms()
        batch.add("acquire", keys, token, [size, ...terms.first, size === 1 ? terms.wait : 0, ...terms.rest])
      }
      const keys = hasGrace && step % 2 === 0 ? [...batch.keys, "note"] : batch.keys
      const args = [
        ...batch.args.map(String),
        isFull || seed % 3 === 0 ? "highwater" : "highwater rw mark",
        ...hasGrace ? [random.pick(graces)] : []
      ]
      const { alone, usual } = compare(Lua.run, [keys, args], `seed ${seed}, step ${step}`, ...servers)
      counts.usual += usual
      if (!sizes.includes(1)) counts.usualForSeveral += usual
      counts.inGroups += sizes.length - args.filter((arg) => arg === "acquire" || arg === "leave").length
      assert.strictEqual(alone > 0, isFull && sizes.length > 1 && args.includes("acquire"))
    }
  }
  assert.isAbove(counts.usual, 100)
  assert.isAbove(counts.usualForSeveral, 10)
  assert.isAbove(counts.inGroups, 100)
})

it.each([["a delay", "a", 50], ["several new keys", "bc", 0], ["a used key among new ones", "dae", 0]])(
  "R51: A free lock with %s takes the shortcuts, so it does not count as contention",
  (_, locks, delayMillis) => {
    let micros = 1.7e15
    const servers = [makeServer(() => micros), makeServer(() => micros)] as const
    for (const [token, some] of [["A", "a"], ["B", locks]] as const) {
      const batch = new Batch([inboxes[0]])
      const keys = [...some].map(keysOf)
      batch.add("acquire", keys, token, [some.length, 2e12, 300, 200, 0, 1, "who", 0, 1, 1, 0, delayMillis])
      batch.add("leave", keys, token, [some.length, 0, 0, 0])
      assert.strictEqual(compare(Lua.run, [batch.keys, batch.args.map(String)], "", ...servers).usual, 2)
      micros++
    }
  }
)

it("R46, R51: A request for several locks does not take one as new if only its record was evicted", () => {
  const servers = [makeServer(() => 1.7e15), makeServer(() => 1.7e15)] as const
  for (const { redis } of servers) redis.call("ZADD", keysOf("b")[1], "1", "W")
  const batch = new Batch([inboxes[0]])
  batch.add("acquire", ["a", "b"].map(keysOf), "A", [2, 2e12, 300, 200, 0, 1, "who", 0, 1, 1, 0, 0])
  assert.strictEqual(compare(Lua.run, [batch.keys, batch.args.map(String)], "", ...servers).usual, 0)
})

it("R51: A release of several locks does not touch those that an earlier request of its call names", () => {
  const batch = new Batch([inboxes[0]])
  batch.add("acquire", ["a", "b"].map(keysOf), "A", [2, 2e12, 300, 200, 0, 1, "who", 0, 1, 1, 0, 0])
  batch.add("leave", ["c", "d"].map(keysOf), "A", [2, 0, 0, 0])
  compare(Lua.run, [batch.keys, batch.args.map(String)], "", makeServer(() => 1.7e15), makeServer(() => 1.7e15))
})

it("R8, R51: joins and ends of flights have the same answers and effects together as one after the other", () => {
  const counts = { usual: 0, alone: 0 }
  for (let seed = 1; seed <= 60; seed++) {
    const random = Random.make(seed)
    let micros = 1.7e15
    const [together, apart] = [makeServer(() => micros), makeServer(() => micros)]
    const tokens: Array<readonly [token: string, id: string]> = []
    const request = (inbox: string): readonly [ReadonlyArray<string>, ReadonlyArray<string>] => {
      const known = random.chance(0.5) && tokens.length > 0 ? random.pick(tokens) : undefined
      const [token, id] = known ?? [`${inbox.slice(-1)}${100 + tokens.length}`, random.pick(["a", "b", "c", "d", "e"])]
      if (known === undefined) tokens.push([token, id])
      const keys = ["state", "followers", "marks", "outcomes"].map((part) => `dlock:flight:{${id}}:${part}`)
      const notAfter = Math.floor(micros / 1000) + random.pick([1_000, 1_000, 1_000, -1])
      const keep = random.pick([0, 0, 500])
      if (known !== undefined && random.chance(0.7)) {
        return [keys, [
          "finish",
          "1",
          token,
          ...[notAfter, 300, keep, random.pick([0, 500]), random.pick([0, 1]), random.pick([0, 1])].map(String),
          String(random.pick([0, Math.floor(micros / 1000) - random.pick([-50, 300, 700])])),
          random.pick(["{}", "x".repeat(70_000)])
        ]]
      }
      const replaces = random.chance(0.1) && tokens.length > 0 ? random.pick(tokens)[0] : ""
      const cached = together.redis.call("HGET", keys[0]!, "#kept") ?? ""
      const terms = [notAfter, 300, replaces, keep, random.pick([0, 1]), random.pick(["", cached])]
      return [keys, ["join", "1", token, ...terms.map(String)]]
    }
    for (let step = 0; step < 30; step++) {
      micros += random.pick([1, 900, 40_000, 400_000])
      const inbox = random.pick(inboxes)
      together.redis.isFull = apart.redis.isFull = random.chance(0.1)
      const requests = Array.from({ length: 1 + random.index(6) }, () => request(inbox))
      const args = [inbox, "who", ...requests.flatMap(([, args]) => args)]
      const call = [requests.flatMap(([keys]) => keys), args] as const
      const { alone, usual } = compare(Lua.runFlights, call, `seed ${seed}, step ${step}`, together, apart)
      counts.usual += usual
      counts.alone += alone
    }
  }
  assert.isAbove(counts.usual, 100)
  assert.isAbove(counts.alone, 100)
})

/** Runs a script with typed arguments, and returns its answer. */
const runOn = <In, A>({ redis }: Server, script: Script<In, readonly [number, A]>, input: In): A => {
  const keys = script.keys(input)
  const reply = redis.call("EVAL", script.lua, String(keys.length), ...keys, ...script.args(input).map(String))
  return Result.getOrThrow(script.decode(reply))[1]
}

const acquireOn = (server: Server, key: string, token: string, terms = {}, inbox: string = inboxes[0]) =>
  runOn(server, server.scripts.acquire, {
    ...{ token, subscribed: true, delayMillis: 0, notAfter: 2e12, ttlMillis: 3_000, livenessMillis: 3_000, wait: true },
    ...{ claims: [{ keys: keysOf(key), permits: 1, limit: 1 }], inbox, metadata: "who", fence: 0, isProven: false },
    ...terms
  })

const leaveOn = (server: Server, key: string, token: string, reserveMillis = 0, inbox: string = inboxes[0]) =>
  runOn(server, server.scripts.leave, {
    locks: [keysOf(key)],
    inbox,
    items: [{ lock: 0, token, ...plainRelease, reserveMillis }]
  })

describe("a request in a batch for two locks that were last held together", () => {
  /** The token "first" holds the locks "a" and "b". */
  const setup = () => {
    const clock = { micros: 1.7e15 }
    const server = makeServer(() => clock.micros)
    const run = (...args: ReadonlyArray<string | number>): string => {
      const keys = ["a", "b"].flatMap(keysOf)
      return String(server.redis.call("EVAL", Lua.run.lua, "4", ...keys, inboxes[0], ...args.map(String)))
    }
    const acquire = (token: string) => run("acquire", 1, token, 2, 2e12, 3_000, 3_000, 0, 1, "who", 0, 1, 1, 0, 0)
    const leave = (token: string) => run("leave", 1, token, 2, 0, 0, 0)
    acquire("earlier")
    leave("earlier")
    clock.micros += 1_000
    assert.strictEqual(acquire("first"), String(clock.micros))
    return { clock, server, acquire, leave }
  }

  it("G5, R51: A request for two locks is refused if one is still held", () => {
    const { acquire, clock, server } = setup()
    leaveOn(server, "a", "first")
    clock.micros++
    assert.include(acquire("second"), "Refused")
    assert.isNull(server.redis.call("HGET", keysOf("a")[0], "#1"))
  })

  it("R1, R51: Two locks get higher fences when they are acquired twice in one microsecond", () => {
    const { acquire, clock, leave } = setup()
    assert.strictEqual(leave("first"), String(clock.micros))
    assert.include(acquire("second"), JSON.stringify([`${clock.micros + 1}`, `${clock.micros + 1}`]))
  })

  it("R9, R51: A release of two locks grants one of them to its waiter", () => {
    const { leave, server } = setup()
    acquireOn(server, "b", "waiter")
    leave("first")
    assert.match(String(server.redis.call("HGET", keysOf("b")[0], "#")), / waiter$/)
  })

  it("R45, R51: A release of two locks reports that one was already gone", () => {
    const { leave, server } = setup()
    leaveOn(server, "b", "first")
    assert.include(leave("first"), JSON.stringify([["Holder"], ["Absent"]]))
  })
})

it("R6, R44: Leases that are renewed together have the same answers and effects as one after the other", () => {
  let allHeld = 0
  for (let seed = 1; seed <= 150; seed++) {
    const random = Random.make(seed)
    let micros = 1.7e15
    const servers = [makeServer(() => micros), makeServer(() => micros)] as const
    const [together, apart] = servers
    const items = ["a", "b", "c"].map((token, lock) => {
      const kind = random.chance(0.7) ? "plain" : random.pick(["delay", "waiter", "reserved", "released"])
      micros += random.pick([0, 500_000])
      for (const server of servers) {
        acquireOn(server, token, token, { delayMillis: kind === "delay" ? 50 : 0 })
        if (kind === "waiter") acquireOn(server, token, "other")
        if (kind === "reserved" || kind === "released") leaveOn(server, token, token, kind === "reserved" ? 2_000 : 0)
      }
      return { lock, token, ttlMillis: random.pick([0, 3_000, 3_000, 4_000, 7_200_000]), livenessMillis: 3_000 }
    })
    micros += random.pick([1_000, 1_000, 2_600_000])
    together.redis.isFull = apart.redis.isFull = random.chance(0.1)
    const renew = (server: Server, some: typeof items) =>
      runOn(server, Lua.refresh, { locks: some.map(({ token }) => keysOf(token)), subscribed: true, items: some })
    const answers = renew(together, items)
    assert.deepStrictEqual(answers, items.flatMap((item) => renew(apart, [{ ...item, lock: 0 }])), `seed ${seed}`)
    assert.deepStrictEqual(together.stateOf(), apart.stateOf(), `seed ${seed}`)
    if (answers.every(({ _tag }) => _tag === "Held")) allHeld++
  }
  assert.isAbove(allHeld, 50)
})

it("R7, R9: The shortcuts for waiters answer and write what the general path does", () => {
  const generalPath = {
    acquire: without(Lua.acquire, { queueBehind: "nil" }),
    leave: without(Lua.leave, { handOff: "nil" })
  }
  let handedOff = 0
  for (let seed = 1; seed <= 300; seed++) {
    const random = Random.make(seed)
    let micros = 1.7e15
    const [short, general] = [makeServer(() => micros), makeServer(() => micros, generalPath)]
    const both = <A>(send: (server: Server) => A): A => {
      const answer = send(short)
      assert.deepStrictEqual(answer, send(general), `seed ${seed}`)
      assert.deepStrictEqual(short.published, general.published, `seed ${seed}`)
      return answer
    }
    const tokens: Array<string> = []
    let lastFence = 0
    // With fewer than three, the queue also runs empty and begins again.
    const tokensMin = random.pick([2, 3, 3])
    for (let step = 0; step < 12; step++) {
      micros += random.pick([0, 0, 1, 1_000, 1_000, 900_000])
      const inbox = random.pick([inboxes[0], inboxes[0], inboxes[1]])
      if (tokens.length < tokensMin || random.chance(0.5)) {
        const token = tokens.length > 0 && random.chance(0.1) ? random.pick(tokens) : `token${step}`
        const terms = random.pick([{}, {}, {}, {}, {}, {}, { subscribed: false }, { delayMillis: 50 }])
        // A waiter can end before all others, or after the record.
        const livenessMillis = random.pick([3_000, 3_000, 3_000, 3_000, 1_000, 2 * 86_400_000])
        const answer = both((server) => acquireOn(server, "k", token, { livenessMillis, ...terms }, inbox))
        if (answer._tag === "Granted") lastFence = answer.fences[0] ?? 0
        // The comparison cannot show a mistake in code that both paths share.
        if (answer._tag === "Waiting") assert.isAtLeast(answer.lastFence, lastFence, `seed ${seed}`)
        if (!tokens.includes(token)) tokens.push(token)
      } else {
        const [token = ""] = tokens.splice(random.chance(0.8) ? 0 : random.index(tokens.length), 1)
        const before = short.published.length
        short.redis.isFull = general.redis.isFull = random.chance(0.1)
        const answers = both((server) => leaveOn(server, "k", token, 0, inbox))
        short.redis.isFull = general.redis.isFull = false
        if (answers.length > 1 || short.published.length > before) handedOff++
      }
      assert.deepStrictEqual(short.stateOf(), general.stateOf(), `seed ${seed}`)
      for (const key of keysOf("k")) assert.notStrictEqual(short.redis.call("PTTL", key), -1, `seed ${seed}, ${key}`)
    }
  }
  assert.isAbove(handedOff, 400)
})

it("R21, R44: A join has the same answer and effect as the released script, and no key expires earlier", () => {
  const flight: Lua.FlightKeys = ["{f}:state", "{f}:followers", "{f}:marks", "{f}:outcomes"]
  const counts = new Map<string, number>()
  for (let seed = 1; seed <= 200; seed++) {
    const random = Random.make(seed)
    let micros = 1.7e15
    const [present, former] = [makeServer(() => micros), makeServer(() => micros)]
    for (let step = 0; step < 10; step++) {
      micros += random.pick([0, 1_000, 100_000, 400_000])
      const [notAfter, token] = [micros / 1000 + 200, `token${random.index(step + 1)}`]
      if (random.chance(0.2)) {
        const end = { flight, token, notAfter, retentionMillis: 500, keepMillis: random.pick([0, 500]), payload: "1" }
        const input = {
          ...end,
          staleMillis: 0,
          isFailure: false,
          endsCache: true,
          endedAt: micros / 1000 - random.pick([0, 300])
        }
        for (const server of [present, former]) runOn(server, Lua.finish, input)
      }
      const join = {
        ...{ flight, notAfter, token: `token${step}`, replaces: random.chance(0.1) ? token : "" },
        ...{
          ttlMillis: random.pick([300, 300, 2_000]),
          keepMillis: random.pick([0, 500]),
          inbox: "A",
          metadata: "who"
        },
        ...{ acceptsFailure: false, rejects: "" }
      }
      const answer = runOn(present, Lua.join, join)
      const expected = runOn(former, previous.Lua.join, join)
      assert.deepStrictEqual(answer, expected, `seed ${seed}`)
      counts.set(answer._tag, (counts.get(answer._tag) ?? 0) + 1)
      for (const [key, expiresAt, value] of former.stateOf()) {
        const [, itsExpiry, itsValue] = present.stateOf().find(([its]) => its === key) ?? []
        assert.deepStrictEqual(itsValue, value, `seed ${seed}`)
        assert.isAtLeast(Number(itsExpiry), Number(expiresAt), `seed ${seed}`)
      }
    }
  }
  for (const answer of ["Leads", "Follows", "Cached"]) assert.isAbove(counts.get(answer) ?? 0, 5, answer)
})

it("R15, R44: A holder that a stopped script has left in the queue does not get the lock from its own release", () => {
  const server = makeServer(() => 1.7e15)
  for (const token of ["a", "b", "c"]) acquireOn(server, "k", token)
  leaveOn(server, "k", "a")
  // The last write of that handoff did not happen.
  server.redis.call("ZADD", keysOf("k")[1], "1", "b")
  leaveOn(server, "k", "b")
  assert.match(String(server.redis.call("HGET", keysOf("k")[0], "#")), / c$/)
})

it("R8, R25: The messages of a request that has failed are not sent with those of the next", () => {
  let micros = 1.7e15
  const servers = [makeServer(() => micros), makeServer(() => micros)] as const
  const claims = (permits: number) => [{ keys: keysOf("a"), permits, limit: 2 }]
  for (const server of servers) {
    acquireOn(server, "a", "expired", { claims: claims(2), ttlMillis: 100 })
    for (const token of ["first", "second"]) acquireOn(server, "a", token, { claims: claims(1) })
    for (const token of ["B", "next"]) acquireOn(server, "b", token)
    // The script then stops after its grant to the first waiter.
    server.redis.guard = (name) => name === "ZADD" ? "NOPERM" : undefined
  }
  micros += 200_000
  const batch = new Batch([inboxes[1]])
  batch.add("acquire", [keysOf("a")], "A", [1, 2e12, 300, 200, 0, 1, "who", 0, 1, 2, 0, 0])
  batch.add("leave", [keysOf("b")], "B", [1, 0, 0, 0])
  compare(Lua.run, [batch.keys, batch.args.map(String)], "", ...servers)
  assert.include(servers[0].published.at(-1), "next")
})

const refreshOn = (server: Server, token: string) => {
  const items = [{ lock: 0, token, ttlMillis: 3_000, livenessMillis: 3_000 }]
  return runOn(server, Lua.refresh, { locks: [keysOf("k")], subscribed: true, items }).map(({ _tag }) => _tag)
}

it("R8, R22: On a full Redis, the heartbeat of a lost token still grants what a release has left", () => {
  const server = makeServer(() => 1.7e15)
  const claims = (permits: number) => [{ keys: keysOf("k"), permits, limit: 70 }]
  acquireOn(server, "k", "all", { claims: claims(70) })
  for (let i = 1; i <= 70; i++) acquireOn(server, "k", `waiter${i}`, { claims: claims(1) })
  assert.deepInclude(leaveOn(server, "k", "all"), { _tag: "Unsettled", lock: 0 })
  server.redis.isFull = true
  assert.deepStrictEqual(refreshOn(server, "lost"), ["Gone"])
  assert.include(server.published.at(-1), "waiter70")
})

it("R22: A waiter that is granted during its own heartbeat learns it from the reply, and gets no message", () => {
  for (const inbox of inboxes) {
    let micros = 1.7e15
    const server = makeServer(() => micros)
    acquireOn(server, "k", "expired", { ttlMillis: 100 })
    acquireOn(server, "k", "waiter", {}, inbox)
    micros += 200_000
    assert.deepStrictEqual([refreshOn(server, "waiter"), server.published], [["Held"], []])
  }
})

it("A release writes the record anew to save memory, unless the key is busy", () => {
  let micros = 1.7e15
  const server = makeServer(() => micros)
  const isWrittenAnew = (token: string, idleMillis: number, heldMillis: number): boolean => {
    micros += 1_000 * idleMillis
    assert.strictEqual(acquireOn(server, "k", token)._tag, "Granted")
    micros += 1_000 * heldMillis
    assert.deepStrictEqual(leaveOn(server, "k", token), [{ _tag: "Holder" }])
    return !String(server.redis.call("HGET", keysOf("k")[0], "#")).endsWith(token)
  }
  assert.isTrue(isWrittenAnew("first", 0, 1))
  assert.isFalse(isWrittenAnew("soon", 1, 1))
  assert.isTrue(isWrittenAnew("long", 1, 2_000))
  assert.isTrue(isWrittenAnew("late", 7_200_000, 1))
})

it.each([["one token", "AA"], ["two tokens", "AB"]])(
  "A release of two locks by %s compacts both idle records",
  (_, [first = "", second = ""]) => {
    const server = makeServer(() => 1.7e15)
    const held = [["a", first], ["b", second]] as const
    for (const [key, token] of held) acquireOn(server, key, token)
    const items = held.map(([, token], lock) => ({ lock, token, ...plainRelease }))
    runOn(server, Lua.leave, { locks: held.map(([key]) => keysOf(key)), inbox: "inbox", items })
    for (const [key] of held) {
      assert.match(String(server.redis.call("HGET", keysOf(key)[0], "#")), /^2 0 0 1 \d+ 1700000000000000 0 $/)
      assert.isAbove(Number(server.redis.call("PTTL", keysOf(key)[0])), 0)
    }
  }
)

it("R40: A replica fails a whole script, and not only the items of its batch", () => {
  const server = makeServer(() => 1.7e15)
  const locks = ["a", "b"].map(keysOf)
  const flight = ["state", "followers", "marks", "outcomes"] as const
  const batchOf = (head: ReadonlyArray<string>, ...request: Parameters<Batch["add"]>) => {
    const batch = new Batch(head)
    batch.add(...request)
    return batch
  }
  const call = <In>({ args, keys, lua }: Script<In, unknown>, input: In) =>
    server.redis.call("EVAL", lua, String(keys(input).length), ...keys(input), ...args(input).map(String))
  const callBatch = ({ lua }: Script<never, unknown>, { args, keys }: Batch) =>
    server.redis.call("EVAL", lua, String(keys.length), ...keys, ...args.map(String))
  const join = batchOf(["inbox", "who"], "join", [flight], "A", [2e12, 300, "", 0, 0, ""])
  for (const key of ["a", "b"]) acquireOn(server, key, "A")
  callBatch(Lua.runFlights, join)
  server.redis.guard = (_, { writes }) => writes ? "READONLY You can't write against a read only replica." : undefined
  const items = [0, 1].map((lock) => ({ lock, token: "A", ...plainRelease, ttlMillis: 9_000, livenessMillis: 1 }))
  for (
    const reply of [
      callBatch(
        Lua.run,
        batchOf(["inbox"], "acquire", [keysOf("c")], "B", [1, 2e12, 300, 200, 0, 1, "who", 0, 1, 1, 0, 0])
      ),
      callBatch(Lua.run, batchOf(["inbox"], "leave", locks, "A", [2, 0, 0, 0])),
      callBatch(Lua.runFlights, join),
      call(Lua.leave, { locks, inbox: "inbox", items }),
      call(Lua.refresh, { locks, subscribed: true, items }),
      call(Lua.refreshFlights, { metadata: "", items: [{ flight, token: "A", ttlMillis: 9_000 }] })
    ]
  ) assert.match(isError(reply) ? reply.err : "", /READONLY/)
})

it("R21: A finish after all deadlines of its flight leaves no key without an expiry", () => {
  const flight: Lua.FlightKeys = ["{f}:state", "{f}:followers", "{f}:marks", "{f}:outcomes"]
  let millis = 1.7e12
  const server = makeServer(() => 1_000 * millis)
  for (const [token, keepMillis] of [["cached", 60_000], ["declined", 0]] as const) {
    const terms = { flight, token, keepMillis, notAfter: millis + 100 }
    const lookup = { acceptsFailure: false, rejects: "" }
    runOn(server, Lua.join, { ...terms, ...lookup, replaces: "", ttlMillis: 300, inbox: "A", metadata: "" })
    millis += 200
    const outcome = { isFailure: false, endsCache: true, endedAt: 0, payload: "1" }
    runOn(server, Lua.finish, { ...terms, ...outcome, retentionMillis: 500, staleMillis: 0 })
  }
  assert.isEmpty(server.stateOf())
})
