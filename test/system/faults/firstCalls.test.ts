/** A new instance gets a steady stream of calls while it connects. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../src/index.js"
import { clientOf, proxyTo, redis, test } from "../../support/faults.js"
import { longLimit } from "../../support/longLimit.js"
import { until } from "../../support/until.js"
import { topologies } from "./everyTopology.js"

/** Starts a call every two milliseconds, until the first has ended and twenty more have begun. */
const stream = <E>(call: (i: number) => Effect.Effect<unknown, E, Dlock.Dlock>) =>
  Effect.gen(function*() {
    const calls: Array<Fiber.Fiber<unknown, E>> = []
    let hasEnded = false
    for (let more = 20; more > 0; more -= Number(hasEnded)) {
      calls.push(yield* Effect.forkChild(Effect.ensuring(call(calls.length), Effect.sync(() => hasEnded = true))))
      yield* Effect.sleep(2)
    }
    yield* Effect.forEach(calls, Fiber.join)
  })

describe("the first calls of an instance", () => {
  for (const name of ["one server", "Sentinel", "a cluster"] as const) {
    test(`G13: They run in their order, on ${name}`, () =>
      Effect.gen(function*() {
        const layer = yield* topologies[name]
        // Redis then knows the scripts. A call that has to send one can be overtaken.
        yield* Effect.provide(stream(() => Dlock.withLock(Effect.void, "k")), layer)
        for (let start = 0; start < 5; start++) {
          const order: Array<number> = []
          yield* Effect.provide(stream((i) => Dlock.withLock(Effect.sync(() => order.push(i)), "k")), layer)
          assert.deepStrictEqual(order, order.map((_, i) => i))
        }
      }))
  }

  for (const delayMillis of [2, 150]) {
    test(`R42: With \`graceAfterRestart\`, they get free locks without waiting, ${delayMillis} ms from an old Redis`, () =>
      Effect.gen(function*() {
        const server = yield* redis
        const [proxy, client] = [yield* proxyTo(server), yield* clientOf(server.url)]
        const layer = Dlock.layerRedis({
          url: proxy.url,
          ttl: 2_000,
          graceAfterRestart: 2_000,
          commandTimeout: longLimit
        })
        // The next layer must find the whole grace in the note.
        const watchedMillis = async () => Number((await client.hget("dlock:server", "age"))?.split(" ")[3])
        const untilShared = until(watchedMillis, (millis) => millis >= 2_020)
        yield* Effect.provide(Effect.andThen(Dlock.withLock(Effect.void, "k"), untilShared), layer)
        proxy.delay(delayMillis)
        yield* Effect.provide(stream((i) => Dlock.withLock(Effect.void, `k${i}`, { wait: 50 })), layer)
      }))
  }
})
