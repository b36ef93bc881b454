/** One lock on 1,000 keys, on each topology. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type { Dlock } from "../../../src/index.js"
import { indexOf } from "../../released/releases.js"
import { commandProxy } from "../../support/commandProxy.js"
import type { ServiceOptions } from "../../support/faults.js"
import { redis, serve, test, untilWaiting } from "../../support/faults.js"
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
    const second = yield* a.multi([keys], { wait: "1 minute", reentrant: "wait" })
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

  test("and passes one of them on to a process of 4.13", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const released: { readonly Dlock: typeof Dlock } = yield* Effect.promise(() => import(indexOf("4.13.0").href))
      const old = Context.get(yield* Layer.build(released.Dlock.layerRedis({ url })), released.Dlock.Dlock)
      const { dlock } = yield* serve(url, defaults)
      const lock = yield* dlock.multi([keysOf("item")])
      const waiting = yield* Effect.forkChild(old.lock("item:999"))
      yield* Effect.andThen(untilWaiting(dlock, "item:999", 1), lock.release)
      assert.isAbove((yield* Fiber.join(waiting)).fencingToken, lock.fencingTokens.get("item:999")!)
    }))
})
