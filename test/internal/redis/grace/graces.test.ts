/** R42 (restart grace): what a process makes of the answers of age.lua. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../../src/DlockError.js"
import { defined } from "../../../../src/internal/diagnostics/assert.js"
import * as Machine from "../../../../src/internal/redis/grace/graceMachine.js"
import * as Graces from "../../../../src/internal/redis/grace/graces.js"
import * as GraceStore from "../../../../src/internal/redis/grace/graceStore.js"
import type * as Lua from "../../../../src/internal/redis/lua/generated.js"
import { notePollMillis } from "../../../../src/internal/timing/limits.js"
import { memory } from "../../../store/backends.js"
import { Client } from "../../../store/clients.js"
import { makeAgingServer } from "../../../support/agingServer.js"
import { runForkedFibers } from "../../../support/until.js"

/** A `graceMillis` of 10 s, and a hundredth for the drift. */
const whole = 10_100

const refusal = (message: string) =>
  new BackendError({ operation: "acquire", reason: "Refused", outcome: "NotApplied", cause: new Error(message) })

const layer = (graceFor: Graces.Options["graceFor"] = "Replacing") =>
  Effect.gen(function*() {
    const lines: Array<string> = []
    const made = Graces.make({ graceMillis: 10_000, graceFor })
    const logged = yield* made.pipe(TestEdition.loggedTo(({ message }) => void lines.push(String(message))))
    const graces = defined(logged, "it has a time")
    const add = (place: Partial<Graces.Place> = {}) => {
      const state = { polls: 0, skewMillis: 1e12, isRefusing: false }
      const { about, age, redis } = makeAgingServer(() => state.skewMillis + graces.now())
      /** The keys whose slots are moving. */
      const moving = new Set<string>()
      const send: Graces.Place["sender"]["send"] = (request) =>
        Effect.suspend(() => {
          state.polls++
          if (state.isRefusing) return Effect.fail(refusal("NOPERM"))
          // SAFETY: a grace sends no other script.
          const input = request.input(0) as Lua.AgeInput
          return moving.has(input.keys[0]) ? Effect.fail(refusal("ASK 0 :1")) : request.read(age(input) as never, 0)
        })
      const grace = graces.add({ sender: { send }, noteKey: () => "note", hasSlotOf: () => true, ...place })
      const apply = (input: () => Machine.Input) =>
        Effect.andThen(Effect.sync(() => grace.apply(input())), Effect.andThen(TestClock.adjust(0), runForkedFibers))
      const connect = apply(() => ({ _tag: "Connected", isIdentified: true }))
      const restart = Effect.suspend(() => {
        Object.assign(about, { run: `${about.run}b`, history: `${about.history}2` })
        redis.database.clear()
        return connect
      })
      return {
        ...{ about, apply, connect, grace, graces, lines, moving, redis, restart, state },
        use: apply(() => ({ _tag: "Use" })),
        doubt: apply(() => ({ _tag: "Unrecognized", sentIn: grace.state })),
        left: () => Machine.millisLeft(graces.policy, grace.state, graces.now()),
        argument: () => Machine.argument(graces.policy, grace.state, graces.now())
      }
    }
    return { add, graces }
  })

const setup = (place: Partial<Graces.Place> = {}, graceFor?: Graces.Options["graceFor"]) =>
  Effect.map(layer(graceFor), ({ add }) => add(place))

describe("the grace of a server", () => {
  it.effect("G117, R42: A first server has no grace, but scripts grant nothing until it is known", () =>
    Effect.gen(function*() {
      const { argument, left, lines, use } = yield* setup()
      assert.strictEqual(argument(), `grace ${whole} 0    `)
      yield* use
      assert.strictEqual(left(), 0)
      assert.strictEqual(argument(), `grace ${whole} ${whole} a 00 1 `)
      assert.deepStrictEqual(lines, [])
    }))

  it.effect("G117, R42: Each further server has a grace, by the clock of the process, and is logged once", () =>
    Effect.gen(function*() {
      const { argument, connect, left, lines, restart, state, use } = yield* setup()
      yield* use
      yield* restart
      assert.strictEqual(left(), whole)
      state.skewMillis += 3_600_000
      yield* TestClock.adjust(4_000)
      yield* connect
      assert.strictEqual(argument(), `grace ${whole} 4000 ab 00 12 `)
      assert.deepStrictEqual(lines.map((line) => /no new locks for another (\d+) s/.exec(line)?.[1]), ["11"])
      assert.include(lines[0], "a cron job can repeat a finished tick")
      yield* restart
      assert.strictEqual(left(), whole)
      assert.lengthOf(lines, 2)
      yield* TestClock.adjust(whole)
      assert.strictEqual(left(), 0)
    }))

  it.effect("G117, R42: A process that took a server for the first one waits once another has noted evidence", () =>
    Effect.gen(function*() {
      const { connect, left, lines, redis, state, use } = yield* setup()
      yield* use
      redis.call("HSET", "note", "seen", `a 00 1  ${state.skewMillis - 1_000}`)
      yield* connect
      assert.deepStrictEqual([left(), lines.length], [whole - 1_000, 1])
    }))

  it.effect("G117, R42: The default grace is the longest that the process or the note knows, at most 30 s", () =>
    Effect.gen(function*() {
      for (const [noted, expected] of [[5_050, whole], [20_200, 20_200], [60_600, 30_300]] as const) {
        const { left, redis, restart, use } = yield* setup()
        yield* use
        redis.call("HSET", "note", "grace", `${noted}`)
        yield* Effect.andThen(TestClock.adjust(notePollMillis), use)
        yield* restart
        assert.strictEqual(left(), expected)
      }
    }))

  it.effect("R42: A process that takes no lock leaves no note and logs no grace, and outside one only locks make it poll", () =>
    Effect.gen(function*() {
      const { connect, lines, redis, restart, state, use } = yield* setup()
      yield* connect
      yield* TestClock.adjust(2 * notePollMillis)
      assert.deepStrictEqual([state.polls, redis.call("EXISTS", "note")], [1, 0])
      yield* restart
      yield* TestClock.adjust(2 * whole)
      assert.deepStrictEqual(lines, [])
      state.polls = 0
      for (let uses = 0; uses < 4; uses++) yield* Effect.andThen(use, TestClock.adjust(notePollMillis / 2))
      assert.strictEqual(state.polls, 2)
    }))

  it.effect("R42: The note avoids slots that are moving, and returns to the first one if the move is cancelled", () =>
    Effect.gen(function*() {
      const { left, moving, redis, use } = yield* setup({ name: "a:1", noteKey: (skipped) => `note ${skipped}` })
      const notes = () => [0, 1, 2].map((skipped) => redis.call("EXISTS", `note ${skipped}`))
      moving.add("note 0").add("note 1")
      yield* use
      assert.deepStrictEqual([notes(), left()], [[0, 0, 1], 0])
      moving.clear()
      yield* Effect.andThen(TestClock.adjust(notePollMillis), use)
      assert.deepStrictEqual(notes(), [1, 0, 1])
    }))

  it.effect("R42: With a duration, a first server has a grace too", () =>
    Effect.gen(function*() {
      const { connect, left } = yield* setup({}, "Unwatched")
      yield* connect
      yield* TestClock.adjust(4_000)
      assert.strictEqual(left(), whole - 4_000)
    }))
})

describe("an address that moves to a server that others have used for 30 s", () => {
  const requests = {
    "a grant": [whole, (client: Client) => client.once("B", { key: "free" })],
    "a renewal": [whole, (client: Client) => client.refresh("A")],
    "no lease": [whole - 30_000, (client: Client) => Effect.andThen(client.once("B"), client.refresh("B"))]
  } as const

  for (const [what, [expected, request]] of Object.entries(requests)) {
    it.effect(`G117, R42: It has ${expected > 0 ? "a" : "no"} grace for a process that got ${what} from the old one since its last poll`, () =>
      Effect.gen(function*() {
        const { about, connect, grace, graces, left, redis, state } = yield* setup()
        const process = yield* Effect.flatMap(memory, (server) => server.connect)
        const client = new Client({ ...process, store: GraceStore.make(process.store, grace) }, "k")
        yield* client.once("A")
        yield* runForkedFibers
        yield* TestClock.adjust(40_000)
        yield* request(client)
        assert.strictEqual(state.polls, 1)
        Object.assign(about, { run: "b", history: "2", uptimeSeconds: 35 })
        redis.database.clear()
        const usedAt = state.skewMillis + graces.now() - 30_000
        redis.call("HSET", "note", "age", `b 00 ${usedAt}000 0`, "seen", "b 00 2  0")
        yield* connect
        assert.strictEqual(left(), expected)
      }).pipe(Effect.scoped))
  }
})

describe("a server that cannot be watched", () => {
  it.effect("G117, R42: It has no grace, unless a program has asked for one", () =>
    Effect.gen(function*() {
      for (const graceFor of ["Replacing", "Unwatched"] as const) {
        const [anonymous, foreign, shard] = yield* Effect.replicateEffect(setup({}, graceFor), 3)
        anonymous!.about.run = ""
        foreign!.redis.call("HSET", "note", "of", "another program")
        shard!.moving.add("note")
        for (const [server, why] of [[anonymous, "`run_id`"], [foreign, "another program"], [shard, "ASK"]] as const) {
          const { argument, doubt, grace, left, lines, use } = server!
          yield* Effect.all([use, doubt, doubt])
          assert.include(grace.state.refusal, why)
          assert.strictEqual(left(), graceFor === "Replacing" ? 0 : whole)
          assert.strictEqual(argument() === undefined, graceFor === "Replacing")
          assert.deepStrictEqual(lines.map((line) => line.includes(why)), graceFor === "Replacing" ? [true] : [])
        }
      }
    }))

  it.effect("R42: The log says so only once the process takes a lock", () =>
    Effect.gen(function*() {
      const { apply, argument, grace, lines, use } = yield* setup()
      yield* apply(() => ({ _tag: "Connected", isIdentified: false }))
      assert.deepStrictEqual([argument(), lines], [undefined, []])
      yield* Effect.andThen(use, use)
      assert.deepStrictEqual([argument(), lines.length], [undefined, 1])
      assert.include(lines[0], grace.whyNone)
    }))

  it.effect("G117, R42: A refused poll ends no grace, unless a script has just run and not recognized its server", () =>
    Effect.gen(function*() {
      const { argument, connect, doubt, left, restart, state, use } = yield* setup()
      yield* use
      yield* restart
      state.isRefusing = true
      yield* Effect.andThen(connect, doubt)
      assert.strictEqual(left(), whole)
      yield* TestClock.adjust(whole)
      assert.isDefined(argument())
      yield* doubt
      assert.isUndefined(argument())
      state.isRefusing = false
      yield* Effect.andThen(TestClock.adjust(notePollMillis), use)
      assert.isDefined(argument())
    }))

  it.effect("G117, R42: If scripts meet another server than the polls, there is no grace until a connection or a slot changes", () =>
    Effect.gen(function*() {
      const { argument, connect, doubt, graces, use } = yield* setup({ name: "a:1" })
      yield* use
      for (const change of [connect, Effect.sync(() => graces.onDisconnect("a:1"))]) {
        yield* doubt
        assert.isUndefined(argument())
        yield* change
        assert.isDefined(argument())
      }
      yield* doubt
      graces.onSlots(["a:1"])
      assert.isDefined(argument())
    }))

  it.effect("R42: In a cluster, the log tells of such scripts only if no move of a slot has ended that", () =>
    Effect.gen(function*() {
      const { doubt, graces, lines, use } = yield* setup({ name: "a:1" })
      const later = Effect.andThen(TestClock.adjust(notePollMillis), use)
      yield* Effect.all([use, doubt, Effect.sync(() => graces.onSlots(["a:1"])), later, doubt])
      assert.deepStrictEqual(lines, [])
      yield* later
      assert.lengthOf(lines, 1)
    }))

  it.effect("R42: A process that takes no locks does not take its own lack of permissions for that of others", () =>
    Effect.gen(function*() {
      const { connect, grace, state, use } = yield* setup()
      state.isRefusing = true
      yield* connect
      const before = grace.whyNone
      yield* use
      assert.deepStrictEqual([before, grace.whyNone?.includes("NOPERM")], [undefined, true])
    }))

  it.effect("G117, R42: A restart that surprises a script does not count as a proxy with shards", () =>
    Effect.gen(function*() {
      const { about, doubt, left, use } = yield* setup()
      yield* use
      Object.assign(about, { run: "b", history: "2" })
      yield* doubt
      assert.strictEqual(left(), whole)
    }))
})

describe("the shards of a cluster", () => {
  const maps = {
    "takes all slots of another": [whole, ["a", "a", "b"], ["c", "c", "b"]],
    "takes them after they have had no owner": [whole, ["a", "a", "b"], [undefined, undefined, "b"], ["c", "c", "b"]],
    "takes what is left of them": [whole, ["a", "a", "b"], ["c", "b", "b"]],
    "gets them one after the other": [0, ["a", "a", "b"], ["c", "a", "b"], ["c", "c", "b"]],
    "was there before": [0, ["a", "c", "b"], ["c", "c", "b"]]
  } as const

  for (const [what, [expected, ...owners]] of Object.entries(maps)) {
    for (const hasAnswered of [true, false]) {
      it.effect(`G117, R42: A primary that ${what} has ${expected ? "a" : "no"} grace, if that has${hasAnswered ? "" : " never"} answered`, () =>
        Effect.gen(function*() {
          const { add, graces } = yield* layer()
          const servers = new Map<string, ReturnType<typeof add>>()
          for (const map of owners) {
            for (const name of map) {
              if (name === undefined || servers.has(name)) continue
              const server = add({ name })
              Object.assign(server.about, { run: name, history: name, node: name })
              server.state.isRefusing = name === "a" && !hasAnswered
              servers.set(name, server)
            }
            graces.onSlots(map)
            for (const { use } of servers.values()) yield* use
          }
          assert.deepStrictEqual([servers.get("b")?.left(), servers.get("c")?.left()], [0, expected])
        }))
    }
  }

  it.effect("R42: A primary that only has a new address has no grace", () =>
    Effect.gen(function*() {
      const { add, graces } = yield* layer()
      for (const name of ["10.0.0.1:6379", "redis-0:6379"]) {
        const { left, use } = add({ name })
        graces.onSlots([name])
        yield* use
        assert.strictEqual(left(), 0)
      }
    }))

  it.effect("G117, R42: A new store at a known address remembers the server that was there", () =>
    Effect.gen(function*() {
      const { add } = yield* layer()
      yield* add({ name: "a" }).use
      const { about, left, use } = add({ name: "a" })
      Object.assign(about, { run: "b", history: "2" })
      yield* use
      assert.strictEqual(left(), whole)
    }))
})
