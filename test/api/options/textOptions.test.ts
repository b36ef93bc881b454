/** Options that come as text mean what they say. test/api/options/invalidOptions.test.ts tries every option. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Config from "effect/Config"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { Dlock, RedisLayer } from "../../../src/index.js"
import { define } from "../../../src/internal/cron/definition.js"
import { destinationOf } from "../../../src/internal/redis/address/address.js"
import { translate } from "../../../src/internal/redis/driver/natMap.js"
import { redisUrl } from "../../support/needs.js"
import { day, now, test } from "../../support/virtualProcesses.js"

/** SAFETY: a value from the environment is text, whatever its declared type. */
const text = (value: string) => value as never

const defectOf = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.flip(Effect.sandbox(effect)), (cause) => String(Cause.squash(cause)))

test("A lock with a `ttl` of \"1m30s\" and `renew: \"false\"` is free after 90 seconds", (start) =>
  Effect.gen(function*() {
    const [a, b] = [yield* start({ ttl: text("1m30s") }), yield* start()]
    yield* a.dlock.lock("k", { renew: text("false") })
    // The holder allows a hundredth for the drift of its clock.
    assert.closeTo(yield* b.dlock.withLock(now, "k"), 0.99 * 90_000, 10)
  }).pipe(TestEdition.silent))

it.live("A `ttl` can come from `Config.String`, as in docs/setup-in-depth.md", () => {
  const ttl = Config.String("LOCK_TTL") as Config.Config<Dlock.Options["ttl"]>
  return Effect.flatMap(Dlock.lock(randomUUID()), (lock) => lock.remaining).pipe(
    Effect.map((remaining) => assert.closeTo(Duration.toMinutes(remaining), 90, 2)),
    Effect.scoped,
    Effect.provide(Dlock.layerRedisConfig({ url: Config.succeed(redisUrl()), ttl })),
    Effect.provide(TestEdition.configured({ LOCK_TTL: "1h30m" }))
  )
})

test("Permits as text are added as numbers", (start) =>
  Effect.gen(function*() {
    const { dlock } = yield* start()
    const semaphore = yield* dlock.semaphore("k", { permits: text("10"), reentrant: "wait" })
    for (const permits of ["2", "3"]) yield* semaphore.take(text(permits))
    assert.deepStrictEqual([semaphore.permits, yield* semaphore.available], [10, 5])
  }))

it("A cron job takes its options as text", () => {
  const definition = define("k", "@daily", { maxDelay: text("2h"), maxRun: text("PT5M"), recover: text("false") })
  assert.deepInclude(definition, { maxDelayMillis: 7_200_000, maxRunMillis: 300_000, recovers: false })
})

const caches = [
  ["a `keep` function that returns \"5m\"", { keep: () => text("5m") }, 300_000],
  ["an infinite `keep`", { keep: Duration.infinity }, 365 * day],
  ["an infinite `stale`", { keep: day, stale: Infinity }, 366 * day],
  ["both infinite", { keep: Infinity, stale: text("Infinity") }, 730 * day]
] as const

for (const [name, options, millis] of caches) {
  test(`With ${name}, a result is served for ${millis} ms`, (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start()
      const get = (id: string) => dlock.fanout(id, now, options)
      yield* Effect.andThen(get("before"), get("after"))
      // No timer lasts for a year.
      yield* Effect.replicateEffect(Effect.sleep((millis - 1_000) / 100), 100)
      assert.strictEqual(yield* get("before"), 0)
      assert.strictEqual(yield* Effect.delay(get("after"), 2_000), millis + 1_000)
    }))
}

test("The error for an ambiguous duration says what to write", (start) =>
  Effect.gen(function*() {
    const { dlock } = yield* start()
    assert.include(yield* defectOf(dlock.lock("k", { ttl: text("300") })), `Write a unit, as in "300s" or "300ms"`)
    assert.include(yield* defectOf(dlock.lock("k", { wait: text("1M") })), `Write "m" for minutes`)
    assert.notInclude(yield* defectOf(dlock.lock("k", { ttl: text("0") })), "Write")
  }))

describe("the options of ioredis", () => {
  it.live("`port`, `db` and `connectTimeout` can be digits", () =>
    Effect.gen(function*() {
      const { hostname: host, port } = new URL(redisUrl())
      const redis = { host, port: text(port), db: text("2"), connectTimeout: text("3000") }
      const { client } = Context.get(yield* Layer.build(RedisLayer.layer(redis)), RedisLayer.Redis)
      assert.include(yield* Effect.promise(() => client.client("INFO")), " db=2 ")
      assert.strictEqual(client.options.connectTimeout, 3_000)
    }))

  it("A database in the URL still overrules one as text", () => {
    assert.strictEqual(destinationOf("redis://host/3", { db: text("2") }).options.db, 3)
  })

  it("A cluster accepts the database 0 as text, and refuses another", () => {
    assert.strictEqual(destinationOf("redis+cluster://host", { db: text("0") }).options.db, 0)
    assert.throws(() => destinationOf("redis+cluster://host", { db: text("2") }), TypeError, "`db` must be 0")
  })

  const rejected = { connectTimeout: ["3s", "false", -1, Infinity], db: ["", "-1"], port: ["0", "tcp://host:6379"] }
  for (const [name, values] of Object.entries(rejected)) {
    it.live(`An invalid \`${name}\` is a \`TypeError\` before the client connects`, () =>
      Effect.gen(function*() {
        for (const value of values) {
          const layer = RedisLayer.layer({ lazyConnect: true, [name]: value })
          assert.include(yield* defectOf(Layer.build(layer)), `TypeError: effect-dlock: option \`${name}\` must`)
        }
      }))
  }

  it("The ports of `sentinels`, `nodes` and `natMap` become numbers, like those that they are compared with", () => {
    const [given, parsed] = [{ host: "host", port: text("7000\r") }, { host: "host", port: 7000 }]
    assert.deepStrictEqual(destinationOf(undefined, { name: "main", sentinels: [given] }).options.sentinels, [parsed])
    assert.deepStrictEqual(destinationOf(undefined, {}, [given]).nodes, [parsed])
    for (const natMap of [{ "inner:6379": given }, () => given]) {
      assert.deepStrictEqual(translate({ host: "inner", port: 6379 }, natMap), parsed)
    }
  })

  it.live("`tls: \"false\"` keeps TLS on, and the log says so", () =>
    Effect.gen(function*() {
      const [lines, redis] = [new Array<string>(), { tls: text("false"), lazyConnect: true }]
      const layer = Dlock.layerRedis({ url: redisUrl(), redis })
      yield* TestEdition.loggedTo(({ message }) => void lines.push(String(message)))(Layer.build(layer))
      assert.include(lines[0], "option `tls` is the text \"false\", but any text turns TLS on")
      assert.isDefined(destinationOf(undefined, redis).options.tls)
    }))

  it("There is no such warning where TLS is wanted, or is off", () => {
    assert.isEmpty(destinationOf("rediss://host", { tls: text("false") }).warnings)
    for (const tls of ["true", "RedisCloudFixed", ""]) {
      assert.isEmpty(destinationOf(undefined, { tls: text(tls) }).warnings)
    }
  })
})
