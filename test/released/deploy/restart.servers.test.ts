/** The previous release has neither a default grace nor pins. It shares a server with a version that has both. */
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
import { key, onceUp, options, use } from "../../system/faults/secondHolder.js"
import { ask } from "../../system/servers/topologies.js"
import { previousIndex } from "../previous.js"

const serverWith = (policy: string) => redisWith({ args: ["--maxmemory", "100mb", "--maxmemory-policy", policy] })

/** A process that has used the server. */
const start = ({ Dlock }: typeof present, { url }: { readonly url: string }) =>
  Layer.build(Dlock.layerRedis({ url, ...options })).pipe(
    Effect.map((context) => Context.get(context, Dlock.Dlock)),
    Effect.tap((dlock) => onceUp(use(dlock)))
  )

const fenceOf = ({ fencingToken }: present.Lock.Lock) => Effect.succeed(fencingToken)

const recordOf = (key: string) => `dlock:lock:{${key}}:fence`

const assertPinned = (server: RedisServer, key: string) =>
  Effect.map(ask(server, (client) => client.pttl(recordOf(key))), (millis) => assert.strictEqual(millis, -1))

describe.concurrent("The previous release and the present version", async () => {
  const released: typeof present = await import(previousIndex().href)

  for (const policy of ["noeviction", "volatile-lru"]) {
    test(`G117: After an empty restart, this version waits for a lock that the release has lost (${policy})`, () =>
      Effect.gen(function*() {
        const server = yield* serverWith(policy)
        const [old, current] = [yield* start(released, server), yield* start(present, server)]
        const held = yield* mayBeLost(old.lock(key))
        const renewableAt = performance.now()
        yield* Effect.promise(() => server.restart())
        // The scripts of the release know no grace, and would grant the lock to a waiter in the queue.
        const fence = yield* onceUp(Effect.scoped(Effect.flatMap(current.once(key), fenceOf)))
        assert.isAtLeast(performance.now() - renewableAt, options.ttl)
        assert.strictEqual((yield* Effect.flip(held.check))._tag, "LockLostError")
        assert.isAbove(fence, held.fencingToken)
        assert.isAbove(yield* onceUp(old.withLock(fenceOf, key)), fence)
      }))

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

    test("R86: The release adopts a pinned ticket, and a sweep of the outdated pin leaves its lock alone", () =>
      Effect.gen(function*() {
        const { held, old, server } = yield* pinnedBy({ ttl: 60_000 })
        const ticket = yield* held.handOver
        yield* assertPinned(server, key)
        const adopted = yield* old.adopt(ticket)
        const pins = "dlock:highwater:pins"
        assert.strictEqual(yield* ask(server, (client) => client.zadd(pins, "XX", "CH", 1, recordOf(key))), 1)
        const { Dlock } = present
        yield* Effect.provide(Dlock.withLock(Effect.void, "other"), Dlock.layerRedis({ url: server.url, ...options }))
        assert.isAbove(Number(yield* ask(server, (client) => client.zscore(pins, recordOf(key)))), 1)
        yield* assertPinned(server, key)
        yield* adopted.extend(60_000)
      }))
  })
})
