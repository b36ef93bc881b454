/** A replica replaces its primary, and may lack the latest writes. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import {
  atMost,
  clientOf,
  commandTimeout,
  nothingUnhandled,
  proxyTo,
  redis,
  serve,
  settles,
  slack,
  test,
  timed,
  ttl,
  untilWaiting
} from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { allKeys } from "../../support/redisSpy.js"
import { until } from "../../support/until.js"
import { untilFollowing } from "../servers/topologies.js"

/** The longest pause between two attempts to reconnect, 1.25 seconds, and the attempt. */
const reconnect = 1_250 + slack

const setup = Effect.gen(function*() {
  yield* nothingUnhandled
  const [primary, replica] = [yield* redis, yield* redis]
  const [atPrimary, atReplica] = [yield* clientOf(primary.url), yield* clientOf(replica.url)]
  const proxy = yield* proxyTo(primary)
  const follow = Effect.andThen(
    Effect.promise(async () => {
      await atPrimary.config("SET", "repl-diskless-sync-delay", "0")
      await atReplica.replicaof("127.0.0.1", primary.port)
    }),
    untilFollowing(replica)
  )
  const promote = Effect.promise(() => atReplica.replicaof("NO", "ONE"))
  const goOver = Effect.gen(function*() {
    proxy.retarget(replica.port)
    yield* Effect.promise(() => primary.kill())
  })
  const services = [yield* serve(proxy.url), yield* serve(proxy.url)] as const
  return { primary, replica, atPrimary, atReplica, proxy, services, follow, promote, goOver }
})

describe.concurrent("a failover", () => {
  test("G3, G73: After a failover loses a grant, the next token is higher and the first holder is notified", () =>
    Effect.gen(function*() {
      const { follow, goOver, promote, services: [a, b] } = yield* setup
      yield* Effect.scoped(a.dlock.once("k"))
      yield* follow
      yield* promote
      const held = yield* mayBeLost(a.dlock.once("k"))
      // Tokens also grow for another key whose latest token the new primary does not know.
      const last = yield* Effect.scoped(b.dlock.once("other"))
      yield* goOver
      const [next, took] = yield* timed(Effect.retry(b.dlock.once("k"), { times: 1_000 }))
      atMost("failover: the next holder", took, reconnect + commandTimeout + ttl)
      assert.isAbove(next.fencingToken, held.fencingToken)
      const [error, told] = yield* timed(Effect.flip(held.lost))
      atMost("failover: the first holder is told", told, ttl)
      assert.include(["Superseded", "Unreachable"], error.reason)
      yield* next.check
      assert.isAbove((yield* Effect.scoped(a.dlock.once("other"))).fencingToken, last.fencingToken)
    }))

  test("Holders and waiters keep their places after a failover to an up-to-date replica", () =>
    Effect.gen(function*() {
      const { atReplica, follow, goOver, promote, services: [a, b] } = yield* setup
      yield* follow
      const held = yield* a.dlock.once("k", { ttl: 4_000 })
      const waiter = yield* Effect.forkChild(b.dlock.lock("k", { ttl: 4_000 }))
      yield* untilWaiting(a.dlock, "k", 1)
      yield* until(() => atReplica.zcard("dlock:lock:{k}:order"))
      yield* promote
      yield* goOver
      yield* Effect.retry(held.extend(), { times: 100, while: ({ _tag }) => _tag === "BackendError" })
      assert.strictEqual((yield* b.dlock.inspect("k")).waiting, 1)
      const [next, took] = yield* timed(Effect.andThen(held.release, Fiber.join(waiter)))
      // If its subscriber has not reconnected yet, the waiter learns of the grant by polling.
      atMost("failover: hand-over after the grace", took, reconnect + ttl)
      assert.isAbove(next.fencingToken, held.fencingToken)
    }))

  test("R38: The followers get an outcome that was first sent to a demoted primary", () =>
    Effect.gen(function*() {
      const { atPrimary, atReplica, follow, promote, proxy, replica } = yield* setup
      const options = { ttl: longTtl, commandTimeout: 20_000 }
      const [leader, follower] = [yield* serve(proxy.url, options), yield* serve(proxy.url, options)]
      yield* follow
      const result = yield* Deferred.make<string>()
      const led = yield* Effect.forkChild(leader.dlock.fanout("job", Deferred.await(result)))
      yield* until(() => atReplica.hexists("dlock:flight:{job}:state", "#leader"))
      const followed = yield* Effect.forkChild(follower.dlock.fanout("job", Effect.succeed("a second run")))
      yield* until(() => atReplica.zcard("dlock:flight:{job}:followers"))
      yield* promote
      yield* Effect.promise(() => atPrimary.replicaof("127.0.0.1", replica.port))
      yield* Deferred.succeed(result, "the first run")
      // The leader's caller continues when the first attempt has failed.
      assert.strictEqual(yield* Fiber.join(led), "the first run")
      proxy.retarget(replica.port)
      proxy.killAll()
      assert.strictEqual(yield* Fiber.join(followed), "the first run")
    }))

  test("G17, G53: Calls fail and leases expire while the address points to a demoted primary, then recover", () =>
    Effect.gen(function*() {
      const { atPrimary, atReplica, follow, primary, promote, proxy, replica, services: [a, b] } = yield* setup
      yield* follow
      const held = yield* a.dlock.once("k")
      // Replication is asynchronous. If the replica were promoted earlier, it would not know of the grant.
      yield* until(() => atReplica.exists("dlock:lock:{k}:fence"))
      yield* promote
      yield* Effect.promise(() => atPrimary.replicaof("127.0.0.1", replica.port))
      const [error, took] = yield* timed(Effect.flip(b.dlock.withLock(Effect.void, "k")))
      // R40: the call looks for another server until `commandTimeout` has passed.
      atMost("READONLY: refused", took, commandTimeout + slack)
      assert.strictEqual(error._tag, "BackendError")
      assert.include(error.message, "READONLY")
      const [lost, told] = yield* timed(Effect.flip(held.lost))
      atMost("READONLY: the holder is told", told, ttl)
      assert.strictEqual(lost.reason, "Unreachable")
      // The old primary now replicates the new one.
      yield* untilFollowing(primary)
      assert.deepStrictEqual(yield* Effect.promise(() => allKeys(primary.url, "*:fence")), ["dlock:lock:{k}:fence"])
      proxy.retarget(replica.port)
      const how = yield* settles(
        "READONLY: first success on the new primary",
        reconnect + commandTimeout,
        Effect.retry(Effect.scoped(b.dlock.once("k")), { times: 100 })
      )
      assert.strictEqual(how, "success")
    }))
})
