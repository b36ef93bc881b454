/**
 * Processes that share one lock server, in real time. Tests wait for events: the stores report when a process has joined
 * a flight, and the services report each call.
 */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import type { Dlock } from "../../../src/index.js"
import { PubSubLayer, RedisLayer } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import * as RedisStore from "../../../src/internal/redis/redisStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { redisUrl } from "../../support/needs.js"
import { until } from "../../support/until.js"

/** The calls of `fanout` that were observed in all processes of one server. */
export interface Seen {
  readonly ids: Array<string>
  /** Answers to joins. */
  joins: number
}

export interface World {
  readonly name: string
  readonly start: (
    seen: Seen,
    options?: Dlock.Options
  ) => Effect.Effect<Effect.Effect<Dlock.Service, never, Scope.Scope>>
}

const serviceOf = (
  store: Stores,
  seen: Seen,
  options?: Dlock.Options
): Effect.Effect<Dlock.Service, never, Scope.Scope> => {
  const { flights } = store
  const watched: Stores = {
    ...store,
    flights: {
      ...flights,
      join: (request) => Effect.tap(flights.join(request), () => Effect.sync(() => void seen.joins++))
    }
  }
  return Effect.map(Assembly.make(watched, { ttl: longTtl, ...options }), (dlock) => watch(dlock, seen))
}

export const watch = (dlock: Dlock.Service, { ids }: Pick<Seen, "ids">): Dlock.Service => ({
  ...dlock,
  fanout: (id, job, options) =>
    Effect.suspend(() => {
      ids.push(id)
      return dlock.fanout(id, job, options)
    })
})

const memory: World = {
  name: "memory",
  start: (seen, options) =>
    Effect.map(Memory.makeServer(), (server) =>
      Effect.flatMap(
        Effect.suspend(() => server.connect(randomUUID())),
        (store) => serviceOf(store, seen, options)
      ))
}

const redis: World = {
  name: "Redis",
  start: (seen, options) =>
    Effect.succeed(
      Effect.gen(function*() {
        const layers = Layer.provideMerge(
          PubSubLayer.layer,
          RedisLayer.layer({ url: redisUrl(), connectTimeout: longLimit })
        )
        const context = yield* Effect.orDie(Layer.build(layers))
        const { store } = yield* RedisStore.make({
          redis: Context.get(context, RedisLayer.Redis),
          pubSub: Context.get(context, PubSubLayer.PubSub),
          prefix: "dlock",
          commandTimeout: Duration.millis(longLimit),
          inboxId: randomUUID()
        })
        return yield* serviceOf(store, seen, options)
      })
    )
}

export const worlds: ReadonlyArray<World> = [memory, redis]

/**
 * Waits until that many calls have started and that many processes have joined. Then lets the clock advance: a caller
 * that arrives in the millisecond in which the job ends may count as later, and run the job again (R32).
 */
export const takePart = (seen: Seen, calls: number, joins: number): Effect.Effect<void> =>
  Effect.andThen(until(() => seen.ids.length === calls && seen.joins >= joins), Effect.sleep(5))

/** Several processes, each with its service. */
export const processes = (world: World, count: number, options?: Dlock.Options) =>
  Effect.gen(function*() {
    const seen: Seen = { ids: [], joins: 0 }
    const start = yield* world.start(seen, options)
    const services = yield* Effect.all(Array.from({ length: count }, () => start))
    return { seen, services }
  })
