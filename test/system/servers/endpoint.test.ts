/** The primary changes behind one address, as with a managed Redis. The old primary continues as a replica. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Service } from "../../support/faults.js"
import {
  atMost,
  nothingUnhandled,
  proxyTo,
  serve,
  serveCold,
  slack,
  test,
  timed,
  untilWaiting
} from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { needsLinux } from "../../support/needs.js"
import type { RedisServer } from "../../support/redisServer.js"
import { allKeys } from "../../support/redisSpy.js"
import { buildSteppedClock, steppedClock } from "../../support/steppedClock.js"
import { until } from "../../support/until.js"
import { ask, replicated, untilFollowing, untilWatched } from "./topologies.js"
import { underLoad } from "./underLoad.js"

const library = buildSteppedClock()

const promote = (server: RedisServer) => ask(server, (client) => client.replicaof("NO", "ONE"))

/** If connections stay open, a process learns of a failover from the first command that the old primary refuses. */
const usedAgain = ({ dlock }: Pick<Service, "dlock">) => Effect.scoped(dlock.once("another"))

/** A pause before the driver connects again, the handshake, and a round trip. */
const reconnect = 100 + slack

const setup = (replicaOptions = {}) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const { primary, replicas: [replica] } = yield* replicated({ replicaOptions })
    const endpoint = yield* proxyTo(primary)
    /** Promotes the replica with its current data. The old primary follows it, and keeps its connections open. */
    const failOver = Effect.gen(function*() {
      yield* promote(replica!)
      endpoint.retarget(replica!.port)
      yield* ask(primary, (client) => client.replicaof("127.0.0.1", replica!.port))
    })
    return { primary, replica: replica!, endpoint, failOver }
  })

describe("an endpoint that moves to another primary", () => {
  test("R40: Callers follow an endpoint to its new primary within two seconds, and see only BackendError", () =>
    Effect.gen(function*() {
      const { endpoint, failOver, replica } = yield* setup()
      yield* underLoad({
        what: "endpoint moved",
        options: { url: endpoint.url },
        replace: failOver,
        untilLeft: () => Effect.void,
        url: replica.url
      })
    }))

  test("Messages work again after an endpoint moves, so a waiter gets its grant at once", () =>
    Effect.gen(function*() {
      const { endpoint, failOver } = yield* setup()
      const [a, b] = [yield* serve(endpoint.url), yield* serve(endpoint.url)]
      yield* failOver
      const held = yield* a.dlock.once("k", { ttl: longTtl })
      const waiter = yield* Effect.forkChild(b.dlock.lock("k", { ttl: longTtl }))
      yield* untilWaiting(a.dlock, "k", 1)
      const inboxes = () => a.commands.pubsub("CHANNELS", "dlock:inbox:*")
      yield* until(inboxes, (inboxes) => Array.isArray(inboxes) && inboxes.length === 2)
      const [, took] = yield* timed(Effect.andThen(held.release, Fiber.join(waiter)))
      atMost("endpoint moved: hand-over", took, slack)
    }))

  test("R41: A released lock is free after an endpoint moves, though the new primary missed the release", () =>
    Effect.gen(function*() {
      const { endpoint, failOver, replica } = yield* setup()
      const [a, b] = [yield* serve(endpoint.url), yield* serve(endpoint.url)]
      const held = yield* a.dlock.once("k", { ttl: longTtl })
      yield* until(() => allKeys(replica.url, "*{k}*"), (keys) => keys.length > 0)
      yield* promote(replica)
      yield* held.release
      yield* failOver
      yield* usedAgain(a)
      const [, took] = yield* timed(b.dlock.lock("k"))
      atMost("endpoint moved: a released lock is free", took, 2 * reconnect)
    }))

  test("R42: A process waits on the new primary, though it has last asked the old one, which now has that history", () =>
    Effect.gen(function*() {
      const { endpoint, failOver, primary, replica } = yield* setup()
      const cutOff = yield* proxyTo(primary)
      const [a, b] = [yield* serve(cutOff.url), yield* serve(endpoint.url)]
      yield* promote(replica)
      // The old primary forgets this write, by a full synchronization.
      const held = yield* mayBeLost(a.dlock.lock("k", { ttl: 20_000 }))
      cutOff.stall()
      yield* failOver
      yield* untilFollowing(primary)
      const refused = yield* Effect.flip(Effect.scoped(b.dlock.lock("k", { wait: 500 })))
      assert.strictEqual(refused.reason, "RefusedForNow")
      yield* held.check
    }))

  for (const readOnly of ["yes", "no"]) {
    test(`R40, R42: A process that only tries locks leaves a former primary with replica-read-only ${readOnly}`, () =>
      Effect.gen(function*() {
        const { endpoint, failOver, primary, replica } = yield* setup()
        yield* ask(primary, (client) => client.config("SET", "replica-read-only", readOnly))
        const { dlock } = yield* serve(endpoint.url)
        yield* failOver
        // Without a lost write, the synchronization is partial. It changes both replication IDs, so scripts write nothing.
        yield* untilFollowing(primary)
        yield* dlock.once("k")
        assert.lengthOf((yield* (yield* serve(replica.url)).dlock.inspect("k")).holders, 1)
      }))
  }

  test("R40, R42: With graceAfterRestart, the grace of the new primary begins before a process takes its first lock", () =>
    Effect.gen(function*() {
      const { endpoint, failOver, primary, replica } = yield* setup()
      yield* serveCold(endpoint.url, { ttl: 1_000, graceAfterRestart: 1_000 })
      yield* untilWatched(primary)
      yield* failOver
      yield* untilWatched(replica)
    }))

  test("G73, R42: With graceAfterRestart, a new primary grants no lock while a holder unknown to it is active", () =>
    Effect.gen(function*() {
      const { endpoint, failOver, replica } = yield* setup()
      const [ttl, graceAfterRestart] = [2_000, 2_500]
      const a = yield* serve(endpoint.url, { graceAfterRestart })
      // The replica knows nothing of this prefix.
      yield* promote(replica)
      const held = yield* mayBeLost(a.dlock.lock("k", { ttl }))
      // The holder learns nothing of the failover.
      endpoint.stall()
      yield* failOver
      const b = yield* serve(replica.url, { graceAfterRestart })
      yield* held.check
      const [next, took] = yield* timed(b.dlock.lock("k"))
      atMost("endpoint moved: the next holder, with graceAfterRestart", took, graceAfterRestart + slack)
      yield* Effect.flip(held.check)
      yield* next.check
    }))

  test("R41: A holder learns within a round trip that its lease has expired by the new primary's clock", (context) =>
    Effect.gen(function*() {
      needsLinux(context, "LD_PRELOAD")
      const clock = yield* steppedClock(library)
      clock.setAhead(5_000)
      const { endpoint, failOver, replica } = yield* setup({ env: clock.env })
      const { dlock } = yield* serve(endpoint.url, { graceAfterRestart: 0 })
      const held = yield* mayBeLost(dlock.once("k", { ttl: 4_500 }))
      yield* until(() => allKeys(replica.url, "*{k}*"), (keys) => keys.length > 0)
      const lost = yield* Effect.forkChild(Effect.flip(held.lost))
      yield* failOver
      const [, took] = yield* timed(Effect.andThen(usedAgain({ dlock }), Fiber.join(lost)))
      atMost("endpoint moved to a clock ahead: the holder is told", took, reconnect)
    }))
})
