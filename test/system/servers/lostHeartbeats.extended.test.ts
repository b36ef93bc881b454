/** R4: a failover loses the last heartbeat of a waiter, so the new primary grants it less time than it expects. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { proxyTo, serve, test, untilWaiting } from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { ask, replicated } from "./topologies.js"

/** The lock's record, in which each heartbeat changes the waiter's entry. */
const recordOn = (server: RedisServer) =>
  Effect.runPromise(ask(server, async (client) => (await client.hvals("dlock:lock:{k}:fence")).sort().join()))

test("R4: A waiter does not rely on a heartbeat that the new primary has missed", () =>
  Effect.gen(function*() {
    const { primary, replicas } = yield* replicated()
    const replica = replicas[0]!
    const [commands, messages, ofHolder] = [yield* proxyTo(primary), yield* proxyTo(primary), yield* proxyTo(primary)]
    const holder = yield* serve(ofHolder.url, { commandTimeout: 5_000, graceAfterRestart: 0 })
    const waiter = yield* serve(commands.url, { messagesUrl: messages.url, commandTimeout: 30_000 })
    yield* until(() => Effect.runPromise(waiter.dlock.health), ({ isSubscribed }) => isSubscribed)
    const held = yield* holder.dlock.lock("k", { ttl: longTtl })
    let isInside = false
    const job = Effect.sync(() => isInside = true).pipe(
      Effect.andThen(Effect.never),
      Effect.ensuring(Effect.sync(() => isInside = false))
    )
    const call = yield* Effect.forkScoped(waiter.dlock.withLock(job, "k", { ttl: "6 seconds" }))
    yield* untilWaiting(holder.dlock, "k", 1)
    yield* until(async () => await recordOn(replica) === await recordOn(primary))

    yield* ask(replica, (client) => client.replicaof("NO", "ONE"))
    yield* until(async () => await recordOn(replica) !== await recordOn(primary))
    // The answer to that heartbeat arrives before the answer to this.
    yield* waiter.dlock.inspect("k")
    commands.stall()
    for (const proxy of [messages, ofHolder]) {
      proxy.retarget(replica.port)
      proxy.killAll()
    }
    const inboxes = () => Effect.runPromise(ask(replica, (client) => client.pubsub("CHANNELS", "dlock:inbox:*")))
    yield* until(inboxes, (found) => found.length === 2)
    yield* held.release
    const { holders } = yield* holder.dlock.inspect("k")
    assert.lengthOf(holders, 1, "The new primary has granted the lock to the waiter")

    const next = yield* holder.dlock.lock("k")
    assert.isFalse(isInside, "Both hold the lock")

    yield* next.release
    commands.retarget(replica.port)
    commands.heal()
    yield* until(() => isInside)
    yield* Fiber.interrupt(call)
  }))
