/** One lock on 1,000 keys, on each topology. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { commandProxy } from "../../support/commandProxy.js"
import type { ServiceOptions } from "../../support/faults.js"
import { redis, serve, test, untilWaiting } from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { clustered, oneEndpoint } from "./topologies.js"

const keysOf = (prefix: string) => Array.from({ length: 1_000 }, (_, i) => `${prefix}:${i}`)

const defaults = { ttl: 10_000, commandTimeout: 5_000 }

/** All at once, then one after the other behind a holder of one key, and then with the loss of a key. */
const exercise = (url: string, keys: ReadonlyArray<string>, options?: ServiceOptions) =>
  Effect.gen(function*() {
    const start = serve(url, { ...defaults, ...options })
    const [{ dlock: a }, { dlock: b }] = [yield* start, yield* start]
    const key = keys[500]!
    const first = yield* a.withMulti((lock) => Effect.as(lock.extend(), lock.fencingTokens), keys)
    assert.strictEqual(first.size, 1_000)

    const holder = yield* b.lock(key)
    yield* Effect.forkChild(Effect.andThen(untilWaiting(b, key, 1), holder.release))
    const second = yield* mayBeLost(a.multi([keys], { wait: "1 minute", reentrant: "wait" }))
    assert.isTrue(keys.every((one) => second.fencingTokens.get(one)! > first.get(one)!))
    yield* second.extend()
    assert.isBelow((yield* Effect.flip(b.multi([keys]))).message.length, 2_000)

    yield* b.forceRelease(key)
    const lost = yield* Effect.flip(second.lost)
    assert.lengthOf(lost.keys, 1_000)
    assert.include(lost.message, "and 980 more was lost")
    yield* Effect.ignore(second.release)
    yield* b.withMulti(Effect.void, keys)
  })

describe("A lock takes 1,000 keys", () => {
  test("on one server, with fewer arguments than the 3,999 of ElastiCache Serverless", () =>
    Effect.gen(function*() {
      let most = 0
      const { url } = yield* commandProxy(yield* redis, (command) => {
        most = Math.max(most, command.length)
        return command
      })
      yield* exercise(url, keysOf("item"))
      assert.isAbove(most, 1_000)
      assert.isAtMost(most, 3_999)
    }))

  test("in one slot of a cluster", () =>
    Effect.flatMap(
      oneEndpoint,
      ({ port }) => exercise("", keysOf("{order}"), { cluster: { nodes: [{ host: "127.0.0.1", port }] } })
    ))

  test("in all slots of a cluster", () =>
    Effect.flatMap(
      clustered({ args: ["--cluster-node-timeout", "15000"] }),
      ({ primaries }) =>
        exercise("", keysOf("item"), { cluster: { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) } })
    ))

  test("on a quorum", () =>
    Effect.flatMap(
      Effect.replicateEffect(redis, 3),
      (servers) => exercise(servers[0]!.url, keysOf("item"), { quorum: servers.map(({ url }) => url) })
    ))
})
