/** A waiter's warning by the real clock, on each topology. test/api/diagnostics has its rules, in virtual time. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { vi } from "vitest"
import { Dlock, RedisLayer } from "../../../src/index.js"
import { redis } from "../../support/redisServer.js"
import { topologies } from "./everyTopology.js"

vi.setConfig({ maxConcurrency: 6 })

const together = <R>(...calls: ReadonlyArray<Effect.Effect<unknown, unknown, R>>) =>
  Effect.all(calls, { concurrency: "unbounded" })

/** The keys in the lines about long waits. */
const namedBy = (program: Effect.Effect<unknown, unknown>) =>
  Effect.gen(function*() {
    const keys: Array<string> = []
    const keep = ({ message }: TestEdition.Logged) =>
      keys.push(.../has waited .* for "(.*?)"/.exec(String(message))?.slice(1) ?? [])
    return yield* Effect.as(TestEdition.loggedTo(keep)(program), keys)
  })

const queue = (key: string, jobs: number, seconds: number) =>
  Effect.replicateEffect(Dlock.withLock(Effect.sleep(seconds * 1_000), key, { ttl: "10 seconds" }), jobs, {
    concurrency: jobs
  })

describe.concurrent("G112: a waiter's warning", () => {
  for (const [name, topology] of Object.entries(topologies)) {
    it.live(`It names a queue that stands still, but not one that moves, on ${name}`, () =>
      Effect.scoped(Effect.gen(function*() {
        const stuck = Effect.timeoutOption(queue("stuck", 2, 60), "45 seconds")
        const program = Effect.provide(together(stuck, queue("busy", 9, 5)), yield* topology)
        assert.deepStrictEqual(yield* namedBy(program), ["stuck"])
      })))
  }

  const graceAfterRestart = "45 seconds"
  const inGrace = {
    "one server": Effect.map(redis, ({ url }) => Dlock.layerRedis({ url, graceAfterRestart })),
    "a quorum": Effect.map(
      Effect.all([redis, redis, redis]),
      (servers) => Dlock.layerQuorum(servers.map(({ url }) => RedisLayer.layer({ url })), { graceAfterRestart })
    )
  }
  for (const [name, topology] of Object.entries(inGrace)) {
    it.live(`It is silent in a grace period, on ${name}`, () =>
      Effect.scoped(Effect.gen(function*() {
        assert.deepStrictEqual(yield* namedBy(Effect.provide(queue("k", 1, 0), yield* topology)), [])
      })))
  }
})
