/** Arguments in the wrong place, which JavaScript and spread objects let through. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import { Dlock, DlockPromise } from "../../../src/index.js"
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

describe("connection settings outside `redis`", () => {
  const url = "redis://host"
  const cases: ReadonlyArray<readonly [options: object, named?: string]> = [
    [{ url, db: 3, tls: {}, password: "hunter2" }, "`db`, `tls`"],
    [{ url: `${url}/2`, db: 3, keyPrefix: "hunter2" }, "`db`, `keyPrefix`"],
    [{ url: "rediss://host", tls: { ca: "hunter2" } }, "`tls`"],
    [{ host: "hunter2", port: 6380 }, "`host`, `port`"],
    [{ sentinels: [{ host: "hunter2" }], name: "primary" }, "`sentinels`"],
    [{ url: Redacted.make("rediss://:hunter2@host/3"), db: "3", tls: {}, password: Redacted.make("hunter2") }],
    [{ url, db: 3, tls: true, redis: { db: 3, tls: {} } }],
    [{ url, env: "production", port: 3000, db: 0, tls: false, retry: Schedule.recurs(1) }],
    [{ port: 3000, redis: { host: "host" } }],
    [{ host: "localhost", port: 6379 }],
    [{ url: "redis://:hunter2@host", username: "default" }],
    [{ url: "redis://app:hunter2@host", username: "default" }],
    [{ url, username: "app", db: Redacted.make("3") }, "`db`"],
    [{ url, db: "shop" }],
    [{ url, db: { host: "sql", name: "shop" } }],
    [{ url, db: Object.create(null), tls: true }, "`tls`"]
  ]
  it.for(cases)("The error names those that are set and not repeated, and shows no value: %#", ([options, named]) => {
    if (named === undefined) return refuseMisplacedSettings(options)
    assert.throws(() => refuseMisplacedSettings(options), TypeError, `has no option ${named}. Use \`url\` or \`redis\``)
  })

  it.live("`layerRedis` does not start with one", () =>
    Effect.gen(function*() {
      const misplaced = { url: redisUrl(), db: 3 }
      const defect = yield* Effect.catchDefect(Layer.build(Dlock.layerRedis(misplaced)), Effect.succeed)
      assert.instanceOf(defect, TypeError)
    }))

  it("The promise API has only its own warning", async () => {
    const lines: Array<string> = []
    const log = (line: string) => void lines.push(line)
    const options = { url: redisUrl(), db: 3, logger: { info: log, warn: log, error: log } }
    await using locks = DlockPromise.make(options)
    await locks.health()
    assert.lengthOf(lines, 1)
  })
})
