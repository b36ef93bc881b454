/**
 * Helpers for the fault tests: servers, proxies, services and workers that live as long as a test's scope, and ways to
 * measure time. They poll for a condition instead of sleeping for a fixed time.
 */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Redis as Client } from "ioredis"
import { inject } from "vitest"
import type { Dlock } from "../../src/index.js"
import type { Skippable } from "./needs.js"
import type { Proxy } from "./proxy.js"
import { startProxy } from "./proxy.js"
import type { RedisServer } from "./redisServer.js"
import { keysInUse } from "./redisSpy.js"
import { commandTimeout, tagOf, ttl } from "./services.js"
import { until } from "./until.js"
import type { Worker } from "./workers.js"
import { spawnWorker } from "./workers.js"

export { redis, redisWith } from "./redisServer.js"
export * from "./services.js"

/** A test on servers of its own, by the real clock. Its services and its own fibers log nothing. */
export const test = (
  name: string,
  body: (context: Skippable) => Effect.Effect<void, unknown, Scope.Scope>,
  timeout?: number
) => it.live(name, (context) => TestEdition.silent(body(context)), timeout)

/** The delay to allow for on a machine with two busy cores. */
export const slack = 500

/** How long a soak test runs: `SOAK_SECONDS` if it is set, otherwise a few seconds. */
export const soakMillis = (seconds: number): number => 1_000 * Number(process.env["SOAK_SECONDS"] ?? seconds)

/** The extra time that a slow machine gets to do the work that a test requires. */
export const patience = 60_000

/** Waits for `millis`, and then until `isEnough` or `patience` runs out. The test judges any shortfall later. */
export const untilEnough = (millis: number, isEnough: () => boolean): Effect.Effect<void> =>
  Effect.gen(function*() {
    const from = performance.now()
    yield* Effect.sleep(millis)
    while (!isEnough() && performance.now() - from < millis + patience) yield* Effect.sleep(100)
  })

/** A proxy in front of a port. The server may start later. */
export const proxyTo = ({ port }: Pick<RedisServer, "port">): Effect.Effect<Proxy, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.promise(() => startProxy(port)),
    (proxy) => Effect.promise(() => proxy.close())
  )

/** A client that queries a server directly, without the library. It fails at once if the server is down. */
export const clientOf = (
  url: string,
  options?: { readonly stringNumbers: boolean }
): Effect.Effect<Client, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const client = new Client(url, { ...options, lazyConnect: true, retryStrategy: () => null })
      client.on("error", () => {})
      await client.connect()
      return client
    }),
    (client) => Effect.sync(() => client.disconnect())
  )

/** A worker process of worker.ts that has started. It is killed with the scope. */
export const workerOf = (
  role: string,
  options: { readonly url: string; readonly [option: string]: string | number | boolean | object },
  file = inject("faultWorker")
): Effect.Effect<Worker, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const worker = spawnWorker(file, {
        args: [role, JSON.stringify({ ttl, commandTimeout, ...options })]
      })
      await worker.next(is("ready"), patience)
      return worker
    }),
    (worker) => Effect.promise(() => worker.kill())
  )

/** Matches the worker messages of this type. */
export const is = (type: string) => (message: any): boolean => message.type === type

/** Waits until the key has that many waiters. */
export const untilWaiting = (dlock: Dlock.Service, key: string, waiting: number) =>
  until(() => Effect.runPromise(dlock.inspect(key)), (found) => found.waiting === waiting)

const isEmpty = (keys: ReadonlyArray<string>): boolean => keys.length === 0

/** Whether nothing is left on the server but fencing tokens. */
export const onlyFences = (url: string) => Effect.map(Effect.promise(() => keysInUse(url)), isEmpty)

/** Waits until only fencing tokens are left on the server. Returns the milliseconds that it took. */
export const untilOnlyFences = (url: string, millis?: number) =>
  Effect.map(timed(until(() => keysInUse(url), isEmpty, millis)), ([, took]) => took)

/** The approximate number of milliseconds for which this process was starved of CPU so far. */
let starved = 0
let lastTick = performance.now()
let lastUsage = process.cpuUsage()

/** The time since the last tick in which this process neither ticked nor used the CPU. */
const starving = (): number => {
  const gap = performance.now() - lastTick
  if (gap < 10) return 0
  const { system, user } = process.cpuUsage(lastUsage)
  return Math.max(0, gap - 5 - (system + user) / 1_000)
}

setInterval(() => {
  starved += starving()
  lastTick = performance.now()
  lastUsage = process.cpuUsage()
}, 5).unref()

/**
 * A monotonic clock in milliseconds. It stands still while this process is starved of CPU, because no library can make
 * progress in that time.
 */
export const now = (): number => performance.now() - starved - starving()

/** The result, and how many milliseconds it took. `now` can stand still, so use this only for upper limits. */
export const timed = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<readonly [A, number], E, R> =>
  Effect.suspend(() => {
    const from = now()
    return Effect.map(effect, (value) => [value, now() - from] as const)
  })

/** The usable connections by purpose, as an exporter of metrics sees them. */
export const connected = Effect.map(TestEdition.metrics, (metrics) =>
  Object.fromEntries(
    Array.from(metrics).flatMap(([name, count]) => {
      const [metric, purpose = ""] = name.split(" ")
      return metric === "dlock_connected" && count > 0 ? [[purpose, count]] : []
    })
  ))

/** Messages that were dropped, as an exporter of metrics sees them. */
export const unexpected = Effect.map(TestEdition.metrics, (metrics) => ({
  late: metrics.get("dlock_messages_late_total") ?? 0,
  malformed: metrics.get("dlock_messages_malformed_total") ?? 0
}))

export const atMost = (what: string, millis: number, limit: number): void => assert.isAtMost(millis, limit, what)

/** Asserts that the effect succeeds or fails within the limit. Returns the tag of its exit. */
export const settles = <A, E extends { readonly _tag: string }, R>(
  what: string,
  limit: number,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<string, never, R> =>
  Effect.map(timed(Effect.exit(effect)), ([exit, millis]) => {
    const tag = tagOf(exit)
    atMost(`${what}: ${tag}`, millis, limit)
    return tag
  })

/** Fails the test on an unhandled rejection or an uncaught exception while the scope is open. */
export const nothingUnhandled: Effect.Effect<void, never, Scope.Scope> = Effect.asVoid(
  Effect.acquireRelease(
    Effect.sync(() => {
      const reasons: Array<unknown> = []
      const listen = (reason: unknown) => void reasons.push(reason)
      process.on("unhandledRejection", listen).on("uncaughtException", listen)
      return { listen, reasons }
    }),
    ({ listen, reasons }) =>
      // An unhandled rejection is reported when the microtasks are done.
      Effect.andThen(
        Effect.promise(() => new Promise((resolve) => setImmediate(resolve))),
        Effect.sync(() => {
          process.off("unhandledRejection", listen).off("uncaughtException", listen)
          assert.deepStrictEqual(reasons, [])
        })
      )
  )
)
