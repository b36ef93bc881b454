/** Arguments in the wrong place, which JavaScript and spread objects let through. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import { Dlock, DlockPromise, RedisLayer } from "../../../src/index.js"
import { refuseMisplacedSettings } from "../../../src/internal/redis/address/misplacedSettings.js"
import { redisUrl } from "../../support/needs.js"

describe("the order of the key and the effect", () => {
  it.for(["withLock", "withLockIfAvailable", "withMulti"] as const)("`%s` throws if the key comes first", (name) => {
    for (const job of [Effect.void, async () => {}]) {
      const call = () => Reflect.apply(Dlock[name], undefined, [name === "withMulti" ? ["k"] : "k", job])
      assert.throws(call, TypeError, `Dlock.${name}(effect, key`)
    }
  })

  it.effect("The valid orders run their effect", () =>
    Effect.gen(function*() {
      const one = Effect.succeed(1)
      const results = yield* Effect.all([
        Dlock.withLock(() => one, "k"),
        Dlock.withLock("k", { ttl: 5_000 })(one),
        Dlock.withLock("k", undefined)(one),
        Dlock.withMulti(["j", "k"])(one),
        Dlock.singleton("k", () => one),
        Effect.fn("named")(function*(job: typeof one) {
          return yield* job
        }, Dlock.withLock("k"))(one)
      ])
      assert.deepStrictEqual(results, [1, 1, 1, 1, 1, 1])
    }).pipe(Effect.provide(Dlock.layerMemory)))
})

describe("connection settings that nothing would read", () => {
  const refusalOf = <A, E>(layer: Layer.Layer<A, E>) =>
    Effect.scoped(Layer.build(layer)).pipe(
      Effect.as("it has started"),
      Effect.catchDefect((defect) => Effect.succeed(String(defect)))
    )

  const url = "redis://host"
  const cases: ReadonlyArray<readonly [options: object, named?: string]> = [
    [{ url, db: 3, tls: {}, password: "hunter2" }, "`db`, `tls`, `password`"],
    [{ url: `${url}/2`, db: 3, keyPrefix: "hunter2" }, "`db`, `keyPrefix`"],
    [{ url, database: 3, ssl: true }, "`database`, `ssl`"],
    [{ url, database: " 3", ssl: "true" }, "`database`, `ssl`"],
    [{ url: "rediss://host", tls: { ca: "hunter2" } }, "`tls`"],
    [{ host: "hunter2", port: 6380 }, "`host`, `port`"],
    [{ host: "hunter2", redis: { port: 6380 } }, "`host`"],
    [{ socket: { host: "hunter2" } }, "`socket`"],
    [{ sentinels: [{ host: "hunter2" }], name: "primary" }, "`sentinels`"],
    [{ nodes: [{ host: "hunter2" }] }, "`nodes`"],
    [{ client: { password: "hunter2" } }, "`client`"],
    [{ redis: { url: "redis://:hunter2@host" } }, "`url`"],
    [{ url: "redis://app:hunter2@host", username: "default" }, "`username`"],
    [{ url, username: "app", db: Redacted.make("3") }, "`db`, `username`"],
    [{ url, db: Object.create(null), tls: true }, "`tls`"],
    [{ url: Redacted.make("rediss://:hunter2@host/3"), db: "3", tls: {}, password: Redacted.make("hunter2") }],
    [{ url: "rediss://host/3", database: 3, ssl: true }],
    [{ url, db: 3, tls: true, redis: { db: 3, tls: {} } }],
    [{ url, env: "production", port: 3000, db: 0, tls: false, ssl: "false", retry: Schedule.recurs(1) }],
    [{ port: 3000, redis: { host: "host" } }],
    [{ port: 3000, redis: { port: 6380 } }],
    [{ url, redis: null }],
    [{ url, redis: false }],
    [{ host: "localhost", port: 6379 }],
    [{ url: "redis://:hunter2@host", username: "default" }],
    [{ url: `${url}/2`, db: 0 }],
    [{ url, db: "shop", database: "shop" }],
    [{ url, db: { host: "sql", name: "shop" } }]
  ]
  it.for(cases)("The error names those that are set and not repeated, and shows no value: %#", ([options, named]) => {
    if (named === undefined) return refuseMisplacedSettings(options)
    assert.throws(() => refuseMisplacedSettings(options), TypeError, `has no option ${named}. `)
    assert.throws(() => refuseMisplacedSettings(options), /^(?!.*hunter2)/)
  })

  it.live("No layer starts with one", () =>
    Effect.gen(function*() {
      const url = redisUrl()
      for (const setting of [{ database: 3 }, { ssl: true }, { socket: { tls: true } }, { redisOptions: { db: 3 } }]) {
        const expected = new RegExp(`^TypeError: .* has no option \`${Object.keys(setting)[0]}\``)
        const [beside, redis] = [{ url, ...setting }, { connectTimeout: 5_000, ...setting }]
        assert.match(yield* refusalOf(Dlock.layerRedis(beside)), expected)
        assert.match(yield* refusalOf(Dlock.layerRedis({ url, redis })), expected)
        assert.match(yield* refusalOf(RedisLayer.layer(beside)), expected)
      }
      const nested = { url, redis: { db: 3 } }
      assert.match(yield* refusalOf(RedisLayer.layer(nested)), /^TypeError: .* has no option `redis`/)
      const misplaced = { url, db: 3 }
      assert.match(yield* refusalOf(Dlock.layerRedis(misplaced)), /^TypeError: .* has no option `db`/)
    }))

  it("The promise API refuses a `url` inside `redis`", () => {
    const redis = { db: 0, url }
    assert.throws(() => DlockPromise.make({ redis }), TypeError, "`redis` has no option `url`")
    assert.doesNotThrow(() => DlockPromise.make({ url, redis: null as never }))
  })

  it("The promise API refuses one at once, even beside a `url`", () => {
    const options = { url: redisUrl(), db: 3 }
    assert.throws(() => DlockPromise.make(options), TypeError, "`DlockPromise.make` has no option `db`")
  })
})
