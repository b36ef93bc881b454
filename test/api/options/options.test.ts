/** Options of the layers: what they are by default, and those that can only be a mistake. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Config from "effect/Config"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import { randomUUID } from "node:crypto"
import { hostname } from "node:os"
import { Dlock, RedisLayer } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type { FinishRequest } from "../../../src/internal/port/flightStore.js"
import type { AcquireRequest } from "../../../src/internal/port/store.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import * as Assembly from "../../../src/internal/service.js"
import { redisUrl } from "../../support/needs.js"

/** A service in memory, and the requests that it sends to its store. */
const watched = (options: Dlock.Options = {}) =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const { flights, inbox, probe, ...store } = yield* server.connect("inbox")
    const acquires: Array<AcquireRequest> = []
    const finishes: Array<FinishRequest> = []
    const watching: Stores = {
      ...store,
      inbox,
      probe,
      acquire: (request) => {
        acquires.push(request)
        return store.acquire(request)
      },
      flights: {
        ...flights,
        finish: (request) => {
          finishes.push(request)
          return flights.finish(request)
        }
      }
    }
    return { dlock: yield* Assembly.make(watching, options), acquires, finishes }
  })

describe("the defaults", () => {
  it.effect("G59: A lease and the liveness of a waiter last 10 seconds", () =>
    Effect.gen(function*() {
      const { acquires, dlock } = yield* watched()
      yield* dlock.once("k")
      assert.deepInclude({ ...acquires[0] }, { ttlMillis: 10_000, livenessMillis: 10_000 })
    }))

  for (const [retention, millis] of [[undefined, 15_000], [1_000, 15_000], [60_000, 60_000]] as const) {
    it.effect(`G70: An outcome stays for 15 seconds, or for \`fanout.retention\` if that is longer: ${retention}`, () =>
      Effect.gen(function*() {
        const { dlock, finishes } = yield* watched({ fanout: { retention } })
        yield* dlock.fanout("id", Effect.succeed(1))
        assert.strictEqual(finishes[0]?.retentionMillis, millis)
      }))
  }

  it.effect("G72: An outcome of 1 MiB is shared, and one with a byte more is not", () =>
    Effect.gen(function*() {
      const { dlock, finishes } = yield* watched()
      const bytes = 2 ** 20
      yield* dlock.fanout("id", Effect.succeed(""))
      const fits = "x".repeat(bytes - (finishes[0]?.payload.length ?? 0))
      assert.strictEqual(yield* dlock.fanout("id", Effect.succeed(fits)), fits)
      assert.strictEqual(finishes[1]?.payload.length, bytes)
      assert.strictEqual(yield* TestEdition.silent(dlock.fanout("id", Effect.succeed(`${fits}x`))), `${fits}x`)
      assert.include(finishes[2]?.payload, "TooLarge")
    }))
})

describe("an invalid option of a layer", () => {
  it.effect("A ttl that is too short for `replicas` is a defect that names the option", () =>
    Effect.gen(function*() {
      const timeout = "1 second"
      const diesOf = (options: Dlock.Options) =>
        Effect.map(
          Effect.exit(
            Effect.scoped(Effect.flatMap(watched(options), ({ dlock }) => dlock.once("k", { ttl: "3 seconds" })))
          ),
          (exit) => Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : ""
        )
      for (const count of [0, -1, 1.5, NaN]) {
        assert.include(yield* diesOf({ replicas: { count, timeout } }), "`replicas.count`")
      }
      for (const timeout of [0, 1, "soon" as "1 second", "4 seconds"] as const) {
        assert.include(yield* diesOf({ replicas: { count: 1, timeout } }), "`replicas.timeout`")
      }
      assert.match(yield* diesOf({ replicas: { count: 1, timeout } }), /`ttl`.*`replicas.timeout` \(1s\)/)
      assert.strictEqual(yield* diesOf({ replicas: { count: 1, timeout: 999 } }), "")
    }))

  const secret = "s3cret"

  for (
    const [what, url] of [
      ["that is empty", ""],
      ["of another protocol", `http://:${secret}@localhost:6379`],
      ["in capitals, which the driver would not encrypt", `REDISS://:${secret}@localhost`],
      ["without a protocol", `${secret}@localhost:6379`],
      ["without a host", "redis://"],
      ["without a host before its database", "redis:///1"],
      ["without a host before its port", "redis://:6379"],
      ["with a port that is none", `redis://:${secret}@localhost:port`],
      ["with a port too high", `redis://:${secret}@localhost:65536`],
      ["with the port 0", `redis://:${secret}@localhost:0`],
      ["with a database that is no number", `redis://:${secret}@localhost/one`],
      ["with such a database in its query", `redis://:${secret}@localhost?db=one`],
      ["whose password is not encoded", `redis://:${secret}/${secret}@localhost`],
      ["that is not a string", 6379]
    ] as const
  ) {
    it.effect(`An invalid url is a defect that names the option and repeats nothing of the url: ${what}`, () =>
      Effect.gen(function*() {
        for (const given of [url, Redacted.make(url)]) {
          // SAFETY: the type does not have all of them, but a program can pass them.
          const options = { url: given } as RedisLayer.Options
          for (
            const layer of [
              Layer.provide(Layer.empty, RedisLayer.layer(options)),
              Layer.provide(Layer.empty, Dlock.layerRedis(options))
            ]
          ) {
            const exit = yield* Effect.exit(Layer.build(layer))
            assert(Exit.isFailure(exit))
            assert(Cause.hasDies(exit.cause))
            const said = String(Cause.squash(exit.cause))
            assert.include(said, "`url`")
            assert.notInclude(said, secret)
            assert.notInclude(Cause.pretty(exit.cause), secret)
          }
        }
      }))
  }

  it.effect("An invalid port or database is a defect that names the option", () =>
    Effect.gen(function*() {
      const options: ReadonlyArray<RedisLayer.Options> = [
        ...[NaN, -1, 1.5].map((db) => ({ db })),
        ...[NaN, 0, 1.5, 65_536].map((port) => ({ port }))
      ]
      for (const option of options) {
        const exit = yield* Effect.exit(Layer.build(RedisLayer.layer({ lazyConnect: true, ...option })))
        assert(Exit.isFailure(exit))
        assert(Cause.hasDies(exit.cause))
        assert.include(String(Cause.squash(exit.cause)), `\`${Object.keys(option)[0]}\``)
      }
    }))
})

describe("a url", () => {
  for (
    const [url, wanted] of [
      ["redis://localhost", { host: "localhost", port: 6379, db: 0 }],
      ["redis://user:p%2Fss@redis.test:6380/2", { host: "redis.test", port: 6380, db: 2, password: "p/ss" }],
      ["rediss://[::1]:6380/", { host: "::1", port: 6380, db: 0, tls: {} }],
      ["redis://localhost?db=3", { host: "localhost", db: 3 }]
    ] as const
  ) {
    it.effect(`The url ${url} sets the options of the client`, () =>
      Effect.gen(function*() {
        const context = yield* Layer.build(RedisLayer.layer({ url, lazyConnect: true }))
        const { options } = Context.get(context, RedisLayer.Redis).client
        for (const [name, value] of Object.entries(wanted)) {
          assert.deepStrictEqual(Reflect.get(options, name), value, name)
        }
      }))
  }
})

describe("layers", () => {
  it.effect("`layerMemoryOptions` accepts the options of the other layers", () =>
    Effect.gen(function*() {
      const { remaining } = yield* Dlock.once("k")
      assert.isAtMost(Duration.toMillis(yield* remaining), 1_000)
    }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemoryOptions({ ttl: "1 second" }))))

  it.effect("A call without `lockDelay` uses that of its layer", () =>
    Effect.gen(function*() {
      const { acquires, dlock } = yield* watched({ lockDelay: "3 seconds" })
      const semaphore = yield* dlock.semaphore("s", { lockDelay: 0 })
      yield* dlock.once("k")
      yield* dlock.once("k2", { lockDelay: "1 minute" })
      yield* semaphore.take()
      assert.deepStrictEqual(acquires.map(({ delayMillis }) => delayMillis), [3_000, 60_000, 0])
    }))

  it.live("A holder on Redis names its host and process, unless the layer or the call sets other metadata", () =>
    Effect.gen(function*() {
      const url = redisUrl()
      const layers = [Dlock.layerRedis({ url }), Dlock.layerRedis({ url, metadata: "billing" }), Dlock.layerMemory]
      const shown = yield* Effect.forEach(layers, (layer) =>
        Effect.gen(function*() {
          const key = randomUUID()
          yield* Dlock.lock(key)
          yield* Dlock.lock(`${key}/2`, { metadata: "own" })
          const found = yield* Effect.all([Dlock.inspect(key), Dlock.inspect(`${key}/2`)])
          return found.map(({ holders: [holder] }) => holder?.metadata)
        }).pipe(Effect.scoped, Effect.provide(layer)))
      assert.deepStrictEqual(shown, [[`${hostname()} pid ${process.pid}`, "own"], ["billing", "own"], ["", "own"]])
      assert.isTrue(
        yield* Effect.isFailure(Effect.sandbox(Layer.build(Dlock.layerMemoryOptions({ metadata: "\ud800" }))))
      )
    }))

  it.live("`layerRedisConfig` reads all options of `layerRedis` from Config, and names a missing one", () =>
    Effect.gen(function*() {
      const layer = Dlock.layerRedisConfig({
        url: Config.Redacted("REDIS_URL"),
        ttl: Config.Duration("TTL"),
        prefix: Config.String("PREFIX")
      })
      const configured = (entries: ReadonlyArray<readonly [string, string]>) =>
        Layer.provide(layer, TestEdition.configured(Object.fromEntries(entries)))
      const context = yield* Layer.build(
        configured([["REDIS_URL", redisUrl()], ["TTL", "2 seconds"], ["PREFIX", "configured"]])
      )
      const lock = yield* Effect.provide(Dlock.once("layerRedisConfig"), context)
      assert.isAtMost(Duration.toMillis(yield* lock.remaining), 2_000)
      const error = yield* Effect.flip(Layer.build(configured([["REDIS_URL", redisUrl()]])))
      assert.include(String(error), "TTL")
    }))
})
