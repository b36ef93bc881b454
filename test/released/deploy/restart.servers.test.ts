/** The previous release and the present version share the grace and the pins, through restarts, failovers and a rollback. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as present from "../../../src/index.js"
import { proxyTo, redisWith, test } from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import {
  assertNoGrace,
  assertNoSecondHolder,
  key,
  longGrace,
  onceUp,
  options,
  use
} from "../../system/faults/secondHolder.js"
import { ask, cutOffReplica, replicated } from "../../system/servers/topologies.js"
import { previousIndex } from "../previous.js"

const argsOf = (policy: string) => ["--maxmemory", "100mb", "--maxmemory-policy", policy]

const serverWith = (policy: string) => redisWith({ args: argsOf(policy) })

/** A primary and its replica behind one address. */
const replicatedWith = (policy: string) =>
  Effect.gen(function*() {
    const { primary, replicas: [replica] } = yield* replicated({ args: argsOf(policy) })
    assert(replica !== undefined)
    const endpoint = yield* proxyTo(primary)
    const failOver = Effect.gen(function*() {
      yield* Effect.promise(() => primary.kill())
      yield* ask(replica, (client) => client.replicaof("NO", "ONE"))
      const holder = yield* ask(replica, (client) => client.hget(recordOf(key), "#1"))
      assert.isNull(holder, "The replica must have missed the grant")
      endpoint.retarget(replica.port)
    })
    return { cutOff: cutOffReplica(primary), endpoint, failOver, primary }
  })

const connect = ({ Dlock }: typeof present, { url }: { readonly url: string }, settings = options) =>
  Effect.map(Layer.build(Dlock.layerRedis({ url, ...settings })), (context) => Context.get(context, Dlock.Dlock))

/** A process that has used the server. */
const start = (library: typeof present, server: { readonly url: string }) =>
  Effect.tap(connect(library, server), (dlock) => onceUp(use(dlock)))

const fenceOf = ({ fencingToken }: present.Lock.Lock) => Effect.succeed(fencingToken)

const recordOf = (key: string) => `dlock:lock:{${key}}:fence`

const pins = "dlock:highwater:pins"

const assertPinned = (server: RedisServer, key: string) =>
  Effect.map(ask(server, (client) => client.pttl(recordOf(key))), (millis) => assert.strictEqual(millis, -1))

describe.concurrent("The previous release and the present version", async () => {
  const released: typeof present = await import(previousIndex().href)

  const versions = { "the release": released, "this version": present }
  const orders = [["the release", "this version"], ["this version", "the release"]] as const

  for (const policy of ["noeviction", "volatile-lru"]) {
    for (const [first, second] of orders) {
      test(`G117: After an empty restart, ${second} waits for a lock that ${first} has lost (${policy})`, () =>
        Effect.gen(function*() {
          const server = yield* serverWith(policy)
          const [holder, contender] = [yield* start(versions[first], server), yield* start(versions[second], server)]
          yield* assertNoSecondHolder(holder, Effect.as(Effect.promise(() => server.restart()), contender))
        }))

      test(`G117: After a failover, ${second} waits for a lock that ${first} has lost (${policy})`, () =>
        Effect.gen(function*() {
          const { cutOff, endpoint, failOver } = yield* replicatedWith(policy)
          const holder = yield* start(versions[first], endpoint)
          const contender = yield* start(versions[second], endpoint)
          yield* cutOff
          yield* assertNoSecondHolder(holder, Effect.as(failOver, contender))
        }))

      test(`G117: After a failover, a new process of ${second} waits because of the note of ${first} (${policy})`, () =>
        Effect.gen(function*() {
          const { cutOff, endpoint, failOver, primary } = yield* replicatedWith(policy)
          // The holder never reaches the new primary, so the replicated note is the only evidence there.
          const holder = yield* start(versions[first], primary)
          yield* cutOff
          yield* assertNoSecondHolder(holder, Effect.andThen(failOver, connect(versions[second], endpoint)))
        }))
    }

    test(`Each version keeps its lock through a restart with data, and passes it to the other (${policy})`, () =>
      Effect.gen(function*() {
        const server = yield* serverWith(policy)
        const [old, current] = [yield* start(released, server), yield* start(present, server)]
        const terms = { ttl: 60_000 }
        const turns = [[yield* old.lock("old", terms), current], [yield* current.lock("current", terms), old]] as const
        yield* Effect.promise(() => server.restart({ keepData: true }))
        for (const [held, other] of turns) {
          yield* onceUp(other.inspect(held.key))
          const waiter = yield* Effect.forkScoped(other.withLock(fenceOf, held.key))
          yield* until(() => Effect.runPromise(other.inspect(held.key)), ({ waiting }) => waiting === 1)
          yield* onceUp(held.extend(terms.ttl))
          yield* held.release
          assert.isAbove(yield* Fiber.join(waiter), held.fencingToken)
        }
      }))
  }

  describe("after a rollback under volatile-lru", () => {
    const pinnedBy = (terms: present.Lock.Options) =>
      Effect.gen(function*() {
        const server = yield* serverWith("volatile-lru")
        const proxy = yield* proxyTo(server)
        const [old, current] = [yield* start(released, server), yield* start(present, proxy)]
        const held = yield* mayBeLost(current.lock(key, terms))
        yield* assertPinned(server, key)
        return { server, proxy, old, held }
      })

    test("R42, R86: The release alone has no grace, respects the pinned locks of this version, and unpins them", () =>
      Effect.gen(function*() {
        const server = yield* serverWith("volatile-lru")
        const fence = yield* Effect.scoped(
          Effect.flatMap(start(present, server), (current) => current.singleton(key, fenceOf, { hold: "1 hour" }))
        )
        const isInPins = (key: string) =>
          ask(server, (client) => client.zscore(pins, key).then((till) => till !== null))
        assert.isTrue(yield* isInPins("dlock:server"))
        const old = yield* connect(released, server, longGrace)
        yield* assertNoGrace(old, "free")
        assert.propertyVal(yield* Effect.flip(old.once(key)), "reason", "Held")
        yield* assertPinned(server, key)
        assert.strictEqual(yield* old.forceRelease(key), 1)
        assert.isAbove(yield* ask(server, (client) => client.pttl(recordOf(key))), 0)
        assert.isFalse(yield* isInPins(recordOf(key)))
        assert.isAbove(yield* old.withLock(fenceOf, key), fence)
      }))

    test("R86: The release reads a pinned lock, is kept out by it, and can release it by force", () =>
      Effect.gen(function*() {
        const { held, old } = yield* pinnedBy({ ttl: 60_000 })
        const { holders } = yield* old.inspect(key)
        assert.deepStrictEqual(holders.map(({ fencingToken }) => fencingToken), [held.fencingToken])
        assert.propertyVal(yield* Effect.flip(old.once(key)), "reason", "Held")
        yield* old.forceRelease(key)
        assert.isAbove((yield* old.once(key)).fencingToken, held.fencingToken)
      }))

    test("R86: The release takes over the pinned lock of a dead holder", () =>
      Effect.gen(function*() {
        const { held, old, proxy } = yield* pinnedBy({})
        proxy.refuse()
        proxy.killAll()
        assert.isAbove(yield* old.withLock(fenceOf, key), held.fencingToken)
        assert.strictEqual((yield* Effect.flip(held.check))._tag, "LockLostError")
      }))

    test("R86: The release adopts a pinned ticket, and a sweep of an outdated pin leaves its lock alone", () =>
      Effect.gen(function*() {
        const { held, old, server } = yield* pinnedBy({ ttl: 60_000 })
        const ticket = yield* held.handOver
        yield* assertPinned(server, key)
        const adopted = yield* old.adopt(ticket)
        assert.strictEqual(yield* ask(server, (client) => client.zadd(pins, "XX", "CH", 1, recordOf(key))), 1)
        const { Dlock } = present
        yield* Effect.provide(Dlock.withLock(Effect.void, "other"), Dlock.layerRedis({ url: server.url, ...options }))
        assert.isAbove(Number(yield* ask(server, (client) => client.zscore(pins, recordOf(key)))), 1)
        yield* assertPinned(server, key)
        yield* adopted.extend(60_000)
      }))
  })
})
