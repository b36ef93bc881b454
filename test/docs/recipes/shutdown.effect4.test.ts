/** The examples that SIGTERM ends, as processes. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { createServer } from "node:net"
import type { AddressInfo } from "node:net"
import { redisUrl, sharedRedis } from "../../support/needs.js"
import type { Worker } from "../../support/workers.js"
import { spawnWorker } from "../../support/workers.js"
import { likePm2 } from "./support.js"

const start = (example: string, env: NodeJS.ProcessEnv = {}): Effect.Effect<Worker, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() =>
      spawnWorker(new URL(`../../../examples/${example}.ts`, import.meta.url), {
        env: { REDIS_URL: redisUrl(), ...env },
        flags: likePm2
      })
    ),
    ({ kill }) => Effect.promise(() => kill())
  )

const freePort = Effect.callback<number>((resume) => {
  const server = createServer().listen(0, "127.0.0.1", () => {
    const { port } = server.address() as AddressInfo
    server.close(() => resume(Effect.succeed(port)))
  })
})

/** Its status and body, as soon as the server answers. */
const request = (port: number, path: string, method = "GET") =>
  Effect.tryPromise(async (signal) => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, signal })
    return [response.status, await response.text()] as const
  })

describe("a process that gets a signal", () => {
  it.live.each(["SIGTERM", "SIGINT"] as const)(
    "examples/shutdownBySignal.ts releases its lock before it exits on %s",
    (signal) =>
      Effect.gen(function*() {
        const { exited, kill, output } = yield* start("shutdownBySignal")
        const isWorking = Effect.sync(() => output().includes("working"))
        yield* Effect.repeat(Effect.delay(isWorking, "10 millis"), { until: (is) => is })
        assert.deepStrictEqual(yield* Effect.promise(() => kill(signal)), { code: 0, signal: null })
        yield* Effect.promise(() => exited)
        // Its ttl is 10 seconds, so a lock that was not released is still held.
        yield* Effect.scoped(Dlock.once("worker"))
      }).pipe(Effect.provide(Dlock.layerRedis(sharedRedis()))),
    60_000
  )
})

describe("the service of docs/web-servers.md, in two processes", () => {
  it.live(
    "The service serializes charges, shares reports, and limits calls",
    () =>
      Effect.gen(function*() {
        const ports = [yield* freePort, yield* freePort] as const
        yield* Effect.all(ports.map((port) => start("server", { PORT: String(port) })))
        const isUp = (port: number) =>
          Effect.retry(request(port, "/ready"), { while: () => Effect.delay(Effect.succeed(true), "50 millis") })
        for (const port of ports) assert.strictEqual((yield* isUp(port))[0], 204)

        const onBoth = (path: string, method?: string) =>
          Effect.forEach(ports, (port) => request(port, path, method), { concurrency: "unbounded" })
        const [took, charges] = yield* Effect.timed(onBoth("/customers/7/charge", "POST"))
        assert.deepStrictEqual(charges, [[200, "{\"charged\":\"7\"}"], [200, "{\"charged\":\"7\"}"]])
        // Each takes half a second.
        assert.isAtLeast(Duration.toMillis(took), 1_000)
        assert.deepStrictEqual(yield* onBoth("/report"), [[200, "{\"visits\":42}"], [200, "{\"visits\":42}"]])
        assert.deepStrictEqual(yield* onBoth("/rate"), [[200, "{\"rate\":1.07}"], [200, "{\"rate\":1.07}"]])
        const [, metrics] = yield* request(ports[0], "/metrics")
        assert.include(metrics, "dlock_acquire_total{kind=\"lock\",outcome=\"Acquired\"} 1")
      }).pipe(Effect.provide(Dlock.layerRedis(sharedRedis()))),
    120_000
  )
})
