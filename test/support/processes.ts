/**
 * The worlds that the suites of this folder run in: processes that share one lock server, and a way for time to pass.
 * Everything is observed through the public service.
 */
import { it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { setTimeout } from "node:timers/promises"
import { vi } from "vitest"
import { BackendError } from "../../src/DlockError.js"
import type { Dlock } from "../../src/index.js"
import { PubSubLayer, RedisLayer } from "../../src/index.js"
import * as Memory from "../../src/internal/memory/memoryStore.js"
import type { LeaseKind } from "../../src/internal/port/key.js"
import type { Stores } from "../../src/internal/port/stores.js"
import * as Assembly from "../../src/internal/service.js"
import { keysOf } from "../store/backends.js"
import { longLimit } from "./longLimit.js"
import { longTtl } from "./longTtl.js"
import { redisUrl } from "./needs.js"
import * as Separate from "./process.js"
import { runForkedFibers } from "./until.js"
import { wrapStore } from "./wrapStore.js"

// Where tests run side by side, they wait most of the time, for leases of seconds.
vi.setConfig({ maxConcurrency: 10 })

/** One process of an application: its service, and its sudden death. */
export interface Process {
  readonly dlock: Dlock.Service
  /** From now on it sends and receives nothing. */
  readonly crash: Effect.Effect<void>
  /** Its server loses all that it knows of the key. */
  readonly lose: (key: string, kind?: LeaseKind) => Effect.Effect<void>
}

export interface World {
  readonly name: string
  /** The unit of `elapse`, and the ttl of a process that starts under `withShortTtl`. Others have `longTtl`. */
  readonly ttlMillis: number
  /** The number of servers. */
  readonly servers: number
  readonly test: (name: string, run: () => Effect.Effect<void, unknown, Scope.Scope>) => void
  readonly makeServer: Effect.Effect<Effect.Effect<Process, never, Scope.Scope>>
  /** Lets that many ttls pass. */
  readonly elapse: (ttls: number) => Effect.Effect<void>
}

/**
 * Whether a fiber whose time has come has ended. The test clock makes that exact. By a real clock, a busy machine gets
 * a second to catch up.
 */
export const hasEnded = (fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<boolean> =>
  Effect.raceFirst(Effect.as(Fiber.await(fiber), true), Effect.promise(() => setTimeout(1_000, false)))

/** A store whose process can die: then no call gets through. */
const mortal = (store: Stores) => {
  let dead = false
  const unlessDead = <A>(call: Effect.Effect<A, BackendError>): Effect.Effect<A, BackendError> =>
    Effect.suspend(() =>
      dead
        ? new BackendError({ operation: "any", reason: "Unreachable", outcome: "Unknown", cause: new Error("crashed") })
        : call
    )
  return {
    store: wrapStore(store, unlessDead),
    die: Effect.sync(() => {
      dead = true
    })
  }
}

class ShortTtl extends Context.Service<ShortTtl, true>()("test/ShortTtl") {}

/** For a test of expiry or renewal: the processes that this effect starts have the `ttlMillis` of their world. */
export const withShortTtl = <A, E, R>(start: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.provideService(start, ShortTtl, true)

/** Keeps waiters for a whole ttl. They would otherwise expire after 10 seconds, which looks as if they had left. */
const keepingWaiters = (store: Stores): Stores => {
  const send = store.acquire.bind(store)
  const acquire: Stores["acquire"] = (request) => send({ ...request, livenessMillis: request.ttlMillis })
  // A copy would lose the methods of a store that is a class.
  return Object.assign(store, { acquire })
}

/** The service of a process, in a world with that `ttlMillis`. */
export const serviceOn = (store: Stores, ttlMillis: number): Effect.Effect<Dlock.Service, never, Scope.Scope> =>
  Effect.flatMap(Effect.serviceOption(ShortTtl), (short) =>
    Option.isSome(short)
      ? Assembly.make(store, { ttl: ttlMillis })
      : Assembly.make(keepingWaiters(store), { ttl: longTtl }))

const memoryTtlMillis = 10_000

export const memory: World = {
  name: "memory",
  ttlMillis: memoryTtlMillis,
  servers: 1,
  test: it.effect,
  makeServer: Effect.map(Memory.makeServer(), (server) =>
    Effect.gen(function*() {
      const connection = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
      const { die, store } = mortal(yield* Scope.provide(server.connect(randomUUID()), connection))
      const dlock = yield* serviceOn(store, memoryTtlMillis)
      return {
        dlock,
        crash: Effect.andThen(die, Scope.close(connection, Exit.void)),
        lose: (key, kind = "lock") => Effect.sync(() => server.locks.delete(`${kind}:${key}`))
      }
    })),
  // In steps, as time passes: a timer that is set at the end of one step must find its own time still ahead.
  elapse: (ttls) =>
    Effect.replicateEffect(TestClock.adjust(memoryTtlMillis / 20), Math.ceil(ttls * 20), { discard: true })
}

// Long enough for a process that a busy machine keeps waiting.
const redisTtlMillis = 2_000

/** `forget` deletes keys of one slot, as any process may. */
export const onRedis = (
  { name, servers }: Pick<World, "name" | "servers">,
  connection: () => Layer.Layer<RedisLayer.Redis, BackendError>,
  forget: (keys: ReadonlyArray<string>) => Promise<unknown>
): World => ({
  name,
  ttlMillis: redisTtlMillis,
  servers,
  test: it.live,
  makeServer: Effect.sync(() =>
    Effect.gen(function*() {
      const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
      const context = yield* Effect.orDie(Layer.build(PubSubLayer.layer.pipe(Layer.provideMerge(connection()))))
      const stores = Effect.provide(Separate.makeStores({ commandTimeout: longLimit }), context)
      const { die, store } = mortal(yield* Scope.provide(stores, scope))
      const dlock = yield* serviceOn(store, redisTtlMillis)
      // An earlier message would be lost, and an `askRelease` is only a message.
      yield* Effect.orDie(Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed }))
      return {
        dlock,
        crash: Effect.andThen(die, Scope.close(scope, Exit.void)),
        lose: (key, kind = "lock") => Effect.promise(() => forget(keysOf({ kind, key }, "dlock")))
      }
    })
  ),
  elapse: (ttls) => Effect.sleep(ttls * redisTtlMillis)
})

export const redis: World = onRedis(
  { name: "Redis", servers: 1 },
  () => RedisLayer.layer({ url: redisUrl(), connectTimeout: longLimit }),
  async (keys) => {
    const client = new Redis(redisUrl())
    await client.del(...keys).finally(() => client.disconnect())
  }
)

export const newKey: Effect.Effect<string> = Effect.sync(() => `key-${randomUUID()}`)

const pollLimitMillis = 60_000

/**
 * Polls in real time, so the test clock stands still. Wait only for a state that lasts: a busy machine can miss one
 * that a timer ends.
 */
const pollAtOnce = (isDone: Effect.Effect<boolean>): Effect.Effect<void> => {
  // Created here, so that its stack names the line of the test.
  const gaveUp = new Error("The state that the test waits for did not come")
  return Effect.gen(function*() {
    const deadline = performance.now() + pollLimitMillis
    // The pauses grow, because many tests poll at once, and would starve each other.
    for (let pause = 1; !(yield* isDone); pause = Math.min(2 * pause, 16)) {
      if (performance.now() > deadline) return yield* Effect.die(gaveUp)
      yield* Effect.promise(() => setTimeout(pause))
    }
    yield* Effect.yieldNow
  })
}

/** Lets forked fibers run first, in case the state holds already and they are about to change it. */
const poll = (isDone: Effect.Effect<boolean>): Effect.Effect<void> =>
  Effect.andThen(runForkedFibers, pollAtOnce(isDone))

export const untilFound = <A>(look: Effect.Effect<A>, isDone: (found: A) => boolean): Effect.Effect<void> =>
  poll(Effect.map(look, isDone))

/** Waits until that many processes follow the flight. */
export const untilFollowers = (dlock: Dlock.Service, id: string, count: number): Effect.Effect<void> =>
  poll(Effect.map(Effect.orDie(dlock.inspect(id, "flight")), ({ followers }) => followers === count))

/** Waits, without letting test time pass, until that many wait for the key. */
export const untilWaiting = (
  dlock: Dlock.Service,
  key: string,
  count: number,
  kind?: Dlock.Kind
): Effect.Effect<void> =>
  pollAtOnce(Effect.map(Effect.orDie(dlock.inspect(key, kind)), ({ waiting }) => waiting === count))

/** Nothing of the lock is left but its last fencing token. */
export const isFree = (dlock: Dlock.Service, key: string, kind?: Dlock.Kind): Effect.Effect<boolean> =>
  Effect.map(Effect.orDie(dlock.inspect<Dlock.Kind>(key, kind)), (found) => {
    const held = found.kind === "readWriteLock" ? found.readers.length > 0 || found.writer : found.holders.length > 0
    return !held && found.waiting === 0
  })

export const untilFree = (dlock: Dlock.Service, key: string, kind?: Dlock.Kind): Effect.Effect<void> =>
  pollAtOnce(isFree(dlock, key, kind))
