/** R42 (restart grace): what a process makes of the answers of age.lua, under the default grace. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../../src/DlockError.js"
import { defined } from "../../../../src/internal/diagnostics/assert.js"
import * as Grace from "../../../../src/internal/redis/leases/grace.js"
import type { Options } from "../../../../src/internal/redis/leases/watch.js"
import { Watch } from "../../../../src/internal/redis/leases/watch.js"
import type * as Lua from "../../../../src/internal/redis/lua/generated.js"
import { notePollMillis } from "../../../../src/internal/timing/limits.js"
import { makeAgingServer } from "../../../support/agingServer.js"
import { runForkedFibers } from "../../../support/until.js"

/** A `graceMillis` of 10 s, and a hundredth for the drift. */
const whole = 10_100
const target = { kind: "lock", key: "k" } as const

const refusal = (message: string) =>
  new BackendError({ operation: "acquire", reason: "Refused", outcome: "NotApplied", cause: new Error(message) })

const setup = (options: Partial<Options> = {}, graceFor: Grace.Options["graceFor"] = "Replacing") =>
  Effect.gen(function*() {
    const [state, lines] = [{ polls: 0, skewMillis: 1e12, isRefusing: false }, [] as Array<string>]
    const made = Grace.make({ graceMillis: 10_000, graceFor })
    const logged = yield* made.pipe(TestEdition.loggedTo(({ message }) => void lines.push(String(message))))
    const grace = defined(logged, "it has a time")
    const { about, age, redis } = makeAgingServer(() => state.skewMillis + grace.now())
    /** The keys whose slots are moving. */
    const moving = new Set<string>()
    const send: Options["sender"]["send"] = (request) =>
      Effect.suspend(() => {
        state.polls++
        if (state.isRefusing) return Effect.fail(refusal("NOPERM"))
        // SAFETY: a watch sends no other script.
        const input = request.input(0) as Lua.AgeInput
        return moving.has(input.keys[0]) ? Effect.fail(refusal("ASK 0 :1")) : request.read(age(input) as never, 0)
      })
    const watch = new Watch(grace, { sender: { send }, noteKey: () => "note", isIdentified: () => true, ...options })
    const use = Effect.andThen(Effect.sync(() => watch.onUse()), runForkedFibers)
    const restart = Effect.suspend(() => {
      Object.assign(about, { run: `${about.run}b`, history: `${about.history}2` })
      redis.database.clear()
      return watch.poll
    })
    /** The argument that tells a script about the grace. */
    const argument = () => {
      const args: Array<string> = []
      watch.addTo([], args)
      return args[0]
    }
    return { about, argument, grace, lines, moving, redis, restart, state, use, watch }
  })

describe("the watch of a server", () => {
  it.effect("G117, R42: A first server has no grace, but scripts grant nothing until it is known", () =>
    Effect.gen(function*() {
      const { argument, lines, use, watch } = yield* setup()
      assert.strictEqual(argument(), `grace ${whole} 0    `)
      yield* use
      assert.strictEqual(watch.graceLeft(), 0)
      assert.strictEqual(argument(), `grace ${whole} ${whole} a 00 1 `)
      assert.deepStrictEqual(lines, [])
    }))

  it.effect("G117, R42: Each further server has a grace, by the clock of the process, and is logged once", () =>
    Effect.gen(function*() {
      const { argument, lines, restart, state, use, watch } = yield* setup()
      yield* use
      yield* restart
      assert.strictEqual(watch.graceLeft(), whole)
      state.skewMillis += 3_600_000
      yield* TestClock.adjust(4_000)
      yield* watch.poll
      assert.strictEqual(argument(), `grace ${whole} 4000 ab 00 12 `)
      assert.deepStrictEqual(lines.map((line) => /no new locks for another (\d+) s/.exec(line)?.[1]), ["11"])
      assert.include(lines[0], "a cron job can repeat a finished tick")
      yield* restart
      assert.strictEqual(watch.graceLeft(), whole)
      assert.lengthOf(lines, 2)
      yield* TestClock.adjust(whole)
      assert.strictEqual(watch.graceLeft(), 0)
    }))

  it.effect("R42: A process that takes no lock leaves no note and logs no grace, and outside one only locks make it poll", () =>
    Effect.gen(function*() {
      const { lines, redis, restart, state, use, watch } = yield* setup()
      yield* watch.poll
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
      const { moving, redis, use, watch } = yield* setup({ noteKey: (skipped) => `note ${skipped}` })
      const notes = () => [0, 1, 2].map((skipped) => redis.call("EXISTS", `note ${skipped}`))
      moving.add("note 0").add("note 1")
      yield* use
      assert.deepStrictEqual([notes(), watch.graceLeft()], [[0, 0, 1], 0])
      moving.clear()
      yield* Effect.andThen(TestClock.adjust(notePollMillis), use)
      assert.deepStrictEqual(notes(), [1, 0, 1])
    }))

  it.effect("R42: With a duration, a first server has a grace too", () =>
    Effect.gen(function*() {
      const { watch } = yield* setup({}, "Unwatched")
      yield* watch.poll
      yield* TestClock.adjust(4_000)
      assert.strictEqual(watch.graceLeft(), whole - 4_000)
    }))

  it.effect("G117, R42: A server that cannot be watched has no grace, unless a program has asked for one", () =>
    Effect.gen(function*() {
      assert.isUndefined((yield* setup({ isIdentified: () => false })).argument())
      for (const graceFor of ["Replacing", "Unwatched"] as const) {
        const [anonymous, foreign] = [yield* setup({}, graceFor), yield* setup({}, graceFor)]
        anonymous.about.run = ""
        foreign.redis.call("HSET", "note", "of", "another program")
        for (
          const [{ argument, use, watch }, why] of [[anonymous, "`run_id`"], [foreign, "another program"]] as const
        ) {
          yield* use
          assert.include(watch.refusal?.message, why)
          assert.strictEqual(watch.graceLeft(), graceFor === "Replacing" ? 0 : whole)
          assert.strictEqual(argument() === undefined, graceFor === "Replacing")
        }
      }
    }))

  it.effect("G117, R42: A refused poll ends no grace, unless a script has just run and not recognized its server", () =>
    Effect.gen(function*() {
      const { argument, restart, state, use, watch } = yield* setup()
      yield* use
      yield* restart
      state.isRefusing = true
      yield* watch.poll
      assert.strictEqual(watch.graceLeft(), whole)
      yield* TestClock.adjust(whole)
      assert.isDefined(argument())
      yield* watch.investigate(watch.server, target)
      assert.isUndefined(argument())
      state.isRefusing = false
      yield* watch.poll
      assert.isDefined(argument())
    }))

  it.effect("G117, R42: If scripts meet another server than the polls, there is no grace until the connection changes", () =>
    Effect.gen(function*() {
      const { argument, grace, use, watch } = yield* setup()
      yield* use
      yield* watch.investigate(watch.server, target)
      assert.isUndefined(argument())
      grace.onChange()
      assert.isDefined(argument())
    }))

  it.effect("G117, R42: A restart or a moved slot that surprises a script does not count as a proxy with shards", () =>
    Effect.gen(function*() {
      const [restarted, moved] = [yield* setup(), yield* setup({ hasSlotOf: () => false })]
      yield* Effect.andThen(restarted.use, moved.use)
      Object.assign(restarted.about, { run: "b", history: "2" })
      for (const { argument, watch } of [restarted, moved]) {
        const expected = watch.server
        yield* watch.investigate(expected, target)
        assert.isTrue(watch.explains(expected, target))
        assert.isDefined(argument())
      }
      assert.deepStrictEqual([restarted.watch.graceLeft(), moved.watch.graceLeft()], [whole, 0])
    }))
})
