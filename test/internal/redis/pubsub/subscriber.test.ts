/** What a store reports about its subscription, and when. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { randomUUID } from "node:crypto"
import * as RedisStore from "../../../../src/internal/redis/redisStore.js"
import { open } from "../../../store/backends.js"
import { nextTold, told } from "../../../support/inbox.js"
import { redisUrl } from "../../../support/needs.js"
import { startProxy } from "../../../support/proxy.js"
import { redis } from "../../../support/redisServer.js"
import { waitFor } from "../../../support/until.js"

it.live("R25: The subscription counts after the acknowledgement of SUBSCRIBE, and not before", () =>
  Effect.gen(function*() {
    const url = redisUrl()
    const proxy = yield* Effect.acquireRelease(
      Effect.promise(() => startProxy(Number(new URL(url).port))),
      (proxy) => Effect.promise(() => proxy.close())
    )
    const inboxId = randomUUID()
    const redis = yield* open(url)
    const subscribers = proxy.onlySubscribers()
    subscribers.stallUp()
    const { store } = yield* RedisStore.make({
      redis,
      pubSub: yield* open(proxy.url),
      prefix: "test",
      commandTimeout: Duration.seconds(30),
      inboxId
    })
    const events = yield* told(store.inbox)
    const listeners = Effect.promise(() => redis.client.pubsub("NUMSUB", `test:inbox:${inboxId}`))
    const untilAsked = Effect.promise(() => waitFor(() => subscribers.connections() === 1))

    for (const before of [0, 1]) {
      yield* untilAsked
      assert.deepStrictEqual(yield* Queue.clear(events), [])
      assert.strictEqual((yield* listeners)[1], 0)
      subscribers.heal({ deliver: true })
      assert.deepStrictEqual(yield* Queue.take(events), { _tag: "Subscribed" })
      assert.strictEqual((yield* listeners)[1], 1)
      if (before > 0) return
      subscribers.stallUp()
      subscribers.killAll()
      assert.deepStrictEqual(yield* Queue.take(events), { _tag: "Unsubscribed" })
    }
  }))

it.live("R41: A subscriber connection that leads to another server is replaced by one to the server of the commands", () =>
  Effect.gen(function*() {
    const url = redisUrl()
    const former = yield* redis
    const proxy = yield* Effect.acquireRelease(
      Effect.promise(() => startProxy(former.port)),
      (proxy) => Effect.promise(() => proxy.close())
    )
    // The process replaces the connection only once, so the address must have moved by then.
    const subscribers = proxy.onlySubscribers()
    subscribers.stallUp()
    const { store } = yield* RedisStore.make({
      redis: yield* open(url),
      pubSub: yield* open(proxy.url),
      prefix: "test",
      commandTimeout: Duration.seconds(30),
      inboxId: randomUUID()
    })
    yield* Effect.promise(() => waitFor(() => subscribers.connections() === 1))
    proxy.retarget(Number(new URL(url).port))
    subscribers.heal({ deliver: true })
    assert.deepStrictEqual(yield* nextTold(store.inbox), { _tag: "Subscribed" })
    assert.isAbove(proxy.totalConnections(), 1)
  }))
