/** A lock on three independent servers behaves for users as it does on one. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { Redis as Client } from "ioredis"
import type { Stores } from "../../../../src/internal/port/stores.js"
import * as Assembly from "../../../../src/internal/service.js"
import { cron } from "../../../api/cron/cron.suite.js"
import { caching } from "../../../api/fanout/caching.suite.js"
import { localErrors } from "../../../api/fanout/localErrors.suite.js"
import { acquiring } from "../../../api/lock/acquiring.suite.js"
import { bodies } from "../../../api/lock/bodies.suite.js"
import { holding } from "../../../api/lock/holding.suite.js"
import { listing } from "../../../api/lock/listing.suite.js"
import { multi } from "../../../api/lock/multi.suite.js"
import { readWrite } from "../../../api/lock/readWrite.suite.js"
import { reentrancy } from "../../../api/lock/reentrancy.suite.js"
import { rounds } from "../../../api/singleton/rounds.suite.js"
import { singleton } from "../../../api/singleton/singleton.suite.js"
import { keysOf, open } from "../../../store/backends.js"
import type { World } from "../../../support/processes.js"
import { serviceOn } from "../../../support/processes.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { redis } from "../../../support/redisServer.js"
import { ask } from "../topologies.js"

const scope = Effect.runSync(Scope.make())
let servers: ReadonlyArray<RedisServer>

const ttlMillis = 2_000
const prefix = "dlock"

/**
 * A release returns when a majority has it, so another process can still find the holder on the slowest server. The
 * suites expect one answer from all servers, so an inspection lets the earlier commands of these clients arrive first.
 */
const inspectingAfter = (clients: ReadonlyArray<Client>, store: Stores): Stores => {
  const send = store.inspect.bind(store)
  // The clients of a process that has crashed reject.
  const arrived = Effect.promise(() => Promise.allSettled(clients.map((client) => client.ping())))
  const inspect: Stores["inspect"] = (target, extent) => Effect.andThen(arrived, send(target, extent))
  return Object.assign(store, { inspect })
}

/** `clients` are shared by the processes of one test. */
const connect = (clients: Array<Client>) =>
  Effect.gen(function*() {
    const connections = yield* Effect.forEach(servers, ({ url }) => Effect.all({ redis: open(url), pubSub: open(url) }))
    clients.push(...connections.map(({ redis }) => redis.client))
    const store = yield* Assembly.makeQuorumStores(connections, {
      prefix,
      commandTimeout: Duration.seconds(5),
      graceMillis: 1
    })
    const dlock = yield* serviceOn(inspectingAfter(clients, store), ttlMillis)
    // A server whose grace has not ended for this process gives out a fence of its own.
    const isEverywhere = Effect.map(dlock.inspect("any"), ({ holders: [holder] }) => holder?.servers?.length === 3)
    yield* Effect.repeat(dlock.withLock(isEverywhere, "any"), { until: (done) => done })
    return { connections, dlock }
  })

beforeAll(async () => {
  servers = await Effect.runPromise(Scope.provide(Effect.all([redis, redis, redis]), scope))
  // The servers can vote only after their first use.
  await Effect.runPromise(Effect.scoped(connect([])))
})

afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

/** These use semaphores, which a quorum refuses. */
const notOffered = new Set([
  "G77: Fibers that were forked under a lock outlive the effect, as with Effect's own semaphore",
  "An effect can be a function of the handle, and gets the handle of this lock",
  "An effect that fails after its lock was lost fails with the loss, and keeps its own failure as a cause",
  "G47: An effect fails if the server had lost its lock, or had granted it to another caller, by the end",
  "The job of a flight fails at once if each of its callers holds the lock that it waits for",
  "`list` returns all that is held, waited for or under way, once each, and nothing that is free",
  "A fiber must acquire all its permits of a semaphore at once",
  "G90: Workers of one scope take free permits under a timeout"
])

const quorum: World = {
  name: "a quorum",
  ttlMillis,
  servers: 3,
  test: (name, run) => notOffered.delete(name) ? undefined : it.live(name, run),
  makeServer: Effect.sync(() =>
    Effect.map(Effect.orDie(connect([])), ({ connections, dlock }) => ({
      dlock,
      crash: Effect.sync(() => {
        for (const { pubSub, redis } of connections) {
          redis.client.disconnect()
          pubSub.client.disconnect()
        }
      }),
      lose: (key, kind = "lock") =>
        Effect.forEach(servers, (server) => ask(server, (client) => client.del(...keysOf({ kind, key }, prefix))), {
          discard: true
        })
    }))
  ),
  elapse: (ttls) => Effect.sleep(ttls * ttlMillis)
}

describe.concurrent("side by side", () => {
  for (
    const suite of [acquiring, bodies, holding, multi, readWrite, reentrancy, singleton, cron, caching, localErrors]
  ) {
    suite(quorum)
  }
  rounds(quorum)
})
listing(quorum)

it("Every test that a quorum leaves out exists", () => assert.deepStrictEqual([...notOffered], []))
