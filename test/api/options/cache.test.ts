/** The times that follow from `keep` and `stale`, on both sides of their limits. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Result from "effect/Result"
import * as TestClock from "effect/testing/TestClock"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import type { Script } from "../../../src/internal/redis/lua/script.js"
import { flightKeysOf } from "../../store/backends.js"
import { Redis } from "../../support/lua/redis.js"
import { day, test } from "../../support/virtualProcesses.js"

describe("R56: the refresh of a stale result", () => {
  for (const [keep, pause] of [[100, 1_000], [5_000, 5_000], [3_600_000, 30_000]] as const) {
    test(`With a \`keep\` of ${keep} ms, a failed one is repeated after ${pause} ms`, (start) =>
      Effect.gen(function*() {
        const { dlock } = yield* start()
        let runs = 0
        const job = Effect.suspend(() => ++runs === 1 ? Effect.succeed("old") : Effect.fail("down"))
        for (const [millis, expected] of [[1, 1], [keep + 5, 2], [pause - 5, 2], [10, 3]] as const) {
          assert.strictEqual(yield* Effect.delay(dlock.fanout("k", job, { keep, stale: day }), millis), "old")
          yield* Effect.sleep(1)
          assert.strictEqual(runs, expected)
        }
      }))

    it(`With a \`keep\` of ${keep} ms, the script allows one every ${pause} ms`, () => {
      let now = 1e12
      const redis = new Redis({ micros: () => now * 1_000 })
      const send = <In, Reply>(script: Script<In, Reply>, input: In): Reply => {
        const keys = script.keys(input)
        const args = [keys.length, ...keys, ...script.args(input)].map(String)
        return Result.getOrThrow(script.decode(redis.call("EVAL", script.lua, ...args)))
      }
      const flight = flightKeysOf("k")
      const terms = { keepMillis: keep, staleMillis: day, acceptsFailure: false }
      const run = { ...terms, flight, token: "a", notAfter: now + 5_000 }
      send(Lua.join, { ...run, ttlMillis: 10_000, inbox: "nobody", replaces: "", rejects: "", metadata: "" })
      send(Lua.finish, {
        ...run,
        retentionMillis: 15_000,
        isFailure: false,
        endsCache: false,
        endedAt: 0,
        payload: "old"
      })
      for (const [millis, isDue] of [[keep + 1, true], [pause - 1, false], [1, true]] as const) {
        now += millis
        const keys = [flight[0], flight[3]] as const
        const [, answer] = send(Lua.readCached, { ...terms, flight: keys, maxAgeMillis: day, knownRun: "" })
        assert.deepInclude(answer, { _tag: "Stale", isDue })
      }
    })
  }

  for (const [stale, linger] of [[60_000, 20_000], [20_000, 60_000]] as const) {
    test(`A hung one is stopped after a minute (stale: ${stale}, linger: ${linger})`, (start) =>
      Effect.gen(function*() {
        const { dlock } = yield* start()
        const options = { keep: 1_000, stale, linger }
        let isStopped = false
        const hung = Effect.ensuring(Effect.never, Effect.sync(() => isStopped = true))
        yield* dlock.fanout("k", Effect.succeed("old"), options)
        yield* Effect.delay(dlock.fanout("k", hung, options), 2_000)
        yield* Effect.sleep(59_995)
        assert.isFalse(isStopped)
        yield* Effect.sleep(10)
        assert.isTrue(isStopped)
      }))
  }
})

describe("the cache of HTTP responses", () => {
  for (const [keep, generation] of [[60_000, 600_000], [2 * day, 3 * day], [365 * day, 365 * day]] as const) {
    it.effect(`With a \`keep\` of ${keep} ms, all responses for a url end ${generation} ms after the first`, () =>
      Effect.gen(function*() {
        let runs = 0
        const headers = { "cache-control": "public, max-age=99999999" }
        const upstream = HttpClient.make((request) =>
          Effect.sync(() => HttpClientResponse.fromWeb(request, new Response(String(++runs), { headers })))
        )
        const client = yield* HttpFanout.client({ identity: "test", keep })(upstream)
        const get = (headers = {}) =>
          Effect.flatMap(client.get("http://shop.example/", { headers }), ({ text }) => text)
        yield* Effect.andThen(get(), TestClock.adjust(generation - 5))
        assert.deepStrictEqual([yield* get({ "cache-control": "no-cache" }), yield* get()], ["2", "2"])
        assert.strictEqual(yield* Effect.andThen(TestClock.adjust(10), get()), "3")
      }).pipe(Effect.provide(Dlock.layerMemory)))
  }
})
