/** Where valid options end, and how an error shows the value. invalidOptions.test.ts has the options of each function. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { inject } from "vitest"
import * as HttpFanout from "../../src/HttpFanout.js"
import { Dlock } from "../../src/index.js"

type Call = (options: {}) => Effect.Effect<unknown, unknown, Dlock.Dlock>

const lock: Call = (o) => Dlock.withLock(Effect.void, "k", o)
const semaphore: Call = (o) => Effect.flatMap(Dlock.semaphore("k", o), (one) => one.withPermits(1)(Effect.void))
const fanout: Call = (o) => Dlock.fanout("k", Effect.succeed("result"), o)
const list: Call = (o) => Stream.runDrain(Dlock.list(o))
const http: Call = (o) => HttpFanout.client(o)(HttpClient.make(() => Effect.never))
const layer: Call = (o) => Effect.scoped(Layer.build(Dlock.layerRedis({ ...o, ttl: 3_000, url: inject("redisUrl") })))

const verdictOf = (call: Call, options: {}) =>
  Effect.map(
    Effect.exit(Effect.provide(call(options), Dlock.layerMemory)),
    (exit) => Exit.isSuccess(exit) ? "valid" : String(Cause.squash(exit.cause))
  )

const year = 365 * 24 * 3_600_000
const text = Schema.String

const table: Record<string, readonly [Call, valid: ReadonlyArray<unknown>, invalid: ReadonlyArray<unknown>]> = {
  lockDelay: [lock, [0, 10, year, [1, 0]], [9, year + 1, [1, NaN], null]],
  maxHold: [lock, [year, Infinity], [year + 1]],
  wait: [lock, [1, year, Infinity], [year + 1]],
  metadata: [lock, ["x".repeat(256)], ["x".repeat(257)]],
  permits: [semaphore, [1, 2 ** 31], [0, 1.5, 2 ** 31 + 1]],
  maxPayloadBytes: [fanout, [2 ** 29], [2 ** 29 + 1]],
  schema: [fanout, [{ success: text, error: text }], [{ success: text }, { error: text }]],
  kinds: [list, [["lock", "flight"]], [["lock", "door"]]],
  key: [http, [() => "id"], ["id"]],
  ignore: [http, [["x-trace", /^x-b3-/]], [["x-trace", 1]]],
  graceAfterRestart: [layer, [3_000, year], [2_999, year + 1]],
  replicas: [layer, [{ count: 1, timeout: 999 }], [{ count: 1, timeout: 1_000 }]]
}

describe("the limits of options", () => {
  for (const [name, [call, valid, invalid]] of Object.entries(table)) {
    it.live(`\`${name}\` is accepted within its limits, and refused just beyond them`, () =>
      Effect.gen(function*() {
        for (const value of valid) assert.strictEqual(yield* verdictOf(call, { [name]: value }), "valid")
        for (const value of invalid) assert.include(yield* verdictOf(call, { [name]: value }), `option \`${name}`)
      }))
  }

  it.effect("An error shows the value, even one that JSON cannot", () =>
    Effect.gen(function*() {
      for (
        const [renew, shown] of [[NaN, "NaN"], ["no", `"no"`], [Symbol("no"), "Symbol(no)"], [1n, "bigint"]] as const
      ) {
        assert.include(yield* verdictOf(lock, { renew }), `, not ${shown}`)
      }
    }))
})
