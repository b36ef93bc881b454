/**
 * R42 (restart grace): incidents in which the new server has no note that names the former one, so that only a process
 * that was running all along can know. The holder is cut off, and works until its lease ends.
 */
import { assert, describe } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as ClusterStore from "../../../src/internal/redis/cluster/clusterStore.js"
import * as RedisStore from "../../../src/internal/redis/redisStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { notePollMillis } from "../../../src/internal/timing/limits.js"
import { now, test } from "../../support/virtualProcesses.js"
import * as Random from "../random.js"
import { connections } from "./clients.js"
import type { Server } from "./servers.js"
import { Servers } from "./servers.js"

const ttl = 10_000
const seeds = Number(process.env["SEEDS"] ?? 4)

/** In a cluster, the first primary has it. */
const key = "b"

type Client = keyof typeof connections

const start = (servers: Servers, client: Client, name: string) =>
  Effect.gen(function*() {
    const network = { servers, isCut: false }
    const options: RedisStore.Options = {
      ...connections[client](network),
      ...{ prefix: "dlock", inboxId: name, commandTimeout: Duration.seconds(5) },
      graceMillis: ttl,
      graceFor: "Replacing",
      soon: { next: queueMicrotask, afterTurn: queueMicrotask }
    }
    const store = yield* servers.isCluster
      ? ClusterStore.make(options)
      : Effect.map(RedisStore.make(options), ({ store }) => store)
    const dlock = yield* Assembly.make(store, { ttl })
    return { dlock, network, use: dlock.withLock(Effect.void, key, { wait: 1_000 }) }
  })

interface Incident {
  readonly clients: ReadonlyArray<Client>
  /** Happens before the contender starts. */
  readonly first?: (servers: Servers) => void
  /** Happens while it runs. Returns what loses the holder's lock, some time later. */
  readonly prepare: (servers: Servers, primary: Server) => () => void
}

const inCluster = ["the library's connections", "a caller's client"] as const

const replicaOf = (servers: Servers, primary: Server) => {
  const replica = servers.start(4)
  replica.copyFrom(primary)
  replica.former = primary.history
  return () => servers.replace(primary, replica)
}

const incidents: Record<string, Incident> = {
  "a standby gets the address": {
    clients: ["one server"],
    prepare: (servers, primary) => {
      const standby = servers.start(4)
      return () => servers.replace(primary, Object.assign(standby, { port: primary.port }))
    }
  },
  "a primary restarts without data at a new address": {
    clients: inCluster,
    prepare: (servers, primary) => () => servers.replace(primary, servers.start(4, primary.node))
  },
  "a primary fails over to its first replica": {
    clients: inCluster,
    prepare: (servers, primary) => {
      // The first replica gives the primary a new history, which the note learns only with the next poll.
      primary.history = "young"
      return replicaOf(servers, primary)
    }
  },
  "a primary fails over after its note has left with a slot": {
    clients: inCluster,
    prepare: (servers, primary) => {
      servers.moveSlot(0, servers.byPort.get(2)!)
      return replicaOf(servers, primary)
    }
  },
  "a primary restarts without data after a cancelled move of its first slot": {
    clients: inCluster,
    first: (servers) => {
      servers.moving.set(0, servers.byPort.get(2)!)
      servers.owners[0]!.redis.database.clear()
    },
    prepare: (servers, primary) => {
      servers.moving.clear()
      return () => servers.replace(primary, servers.start(primary.port, primary.node))
    }
  }
}

for (const [what, { clients, first, prepare }] of Object.entries(incidents)) {
  describe.each(clients)(`${what}, with %s`, (client) => {
    for (let seed = 1; seed <= seeds; seed++) {
      test(
        `G117, R42: The contender gets the lock after the holder has stopped: seed ${seed}`,
        (_, timeline) =>
          Effect.gen(function*() {
            const random = Random.make(seed)
            const servers = new Servers(timeline, client !== "one server")
            const holder = yield* start(servers, client, "holder")
            yield* holder.use
            first?.(servers)
            const contender = yield* start(servers, client, "contender")
            // Until the incident, no server has replaced another, so no call waits for a grace.
            for (let uses = 1 + random.index(3); uses > 0; uses--) {
              yield* Effect.andThen(contender.use, Effect.sleep(random.between(0, 2 * ttl)))
            }
            const strike = prepare(servers, servers.owners[100]!)
            yield* Effect.andThen(Effect.sleep(random.between(0, 2 * ttl)), holder.use)
            for (const server of (yield* contender.dlock.health).servers) assert.notProperty(server, "noGrace")
            const job = Effect.andThen(Effect.sync(() => holder.network.isCut = true), Effect.never)
            const stopped = yield* Effect.forkChild(Effect.andThen(Effect.flip(holder.dlock.withLock(job, key)), now))
            yield* Effect.sleep(random.between(100, 1_000))
            strike()
            const struckAt = yield* now
            const grantedAt = yield* contender.dlock.withLock(now, key)
            assert.isAtLeast(grantedAt, yield* Fiber.join(stopped), "a lock has one holder")
            assert.closeTo(grantedAt - struckAt, 1.01 * ttl + 500, 500, "the grace ends")
          })
      )
    }
  })
}

test(
  "G117, R42: A running process waits if the address moves to a standby that was tried out since its last poll",
  (_, timeline) =>
    Effect.gen(function*() {
      const [servers, beside] = [new Servers(timeline, false), new Servers(timeline, false)]
      const { dlock, use } = yield* start(servers, "one server", "running")
      yield* Effect.andThen(use, Effect.sleep(1_000))
      const standby = beside.start(1)
      yield* Effect.scoped(Effect.flatMap(start(beside, "one server", "trial"), ({ use }) => use))
      yield* Effect.andThen(Effect.sleep(2 * ttl), use)
      servers.replace(servers.owners[0]!, standby)
      const struckAt = yield* now
      assert.isAtLeast((yield* dlock.withLock(now, key)) - struckAt, ttl)
    })
)

for (const sync of ["full", "partial"]) {
  test(
    `G117, R40, R42: A process waits on the new primary, though it first polls the former one after a ${sync} sync`,
    (_, timeline) =>
      Effect.gen(function*() {
        const servers = new Servers(timeline, false)
        const { dlock, use } = yield* start(servers, "one server", "running")
        yield* Effect.andThen(use, Effect.sleep(notePollMillis))
        // The former primary keeps its connections.
        const former = servers.owners[0]!
        const promoted = Object.assign(servers.start(former.port), { former: former.history })
        promoted.copyFrom(former)
        former.follow(promoted, sync === "partial")
        const struckAt = yield* now
        const grantedAt = yield* Effect.scoped(Effect.andThen(dlock.once(key), now))
        assert.closeTo(grantedAt - struckAt, 1.01 * ttl + 500, 500)
      })
  )
}
