/**
 * One process of a recipe, for processes.effect4.test.ts. The database and the providers that the processes share are
 * stand-ins in Redis. It reports "ready", and runs its recipe when it gets a message.
 */
import { Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { Redis } from "ioredis"
import { once } from "node:events"
import { Database, layerMigrations } from "../../../examples/migrations.js"
import { accessToken, OAuth, RefreshFailed } from "../../../examples/oauthToken.js"
import { spread } from "../../../examples/partitions.js"
import { fairly } from "../../../examples/tenants.js"

const [recipe = "", url = "", prefix = "", name = ""] = process.argv.slice(2)
const redis = new Redis(url, { keyPrefix: `${prefix}/` })
const report = (message: object) => Effect.sync(() => void process.send?.(message))

/** Waits until the test has set the key. */
const untilSet = (key: string) =>
  Effect.repeat(Effect.delay(Effect.promise(() => redis.exists(key)), "10 millis"), { until: (found) => found === 1 })

/** Accepts each refresh token once, and is slower than the timeout of some callers. */
const oauth = OAuth.of({
  grantOf: Effect.succeed,
  loadRefreshToken: () => Effect.promise(async () => await redis.get("refreshToken") ?? "0"),
  saveRefreshToken: (_, token) => Effect.asVoid(Effect.promise(() => redis.set("refreshToken", token))),
  exchange: (token) =>
    Effect.gen(function*() {
      const count = yield* Effect.promise(() => redis.incr("exchanges"))
      if (token !== `${count - 1}`) return yield* new RefreshFailed({ reason: "invalid_grant" })
      yield* Effect.sleep("100 millis")
      return { accessToken: `${count}`, refreshToken: `${count}`, expiresInSeconds: recipe === "oauth" ? 1 : 3_600 }
    })
})

const database = Database.of({
  appliedMigrations: Effect.promise(() => redis.lrange("applied", 0, -1)),
  migrate: (migration) =>
    Effect.gen(function*() {
      yield* report({ migrating: migration })
      yield* untilSet(`finish ${migration}`)
      yield* Effect.promise(() => redis.rpush("applied", migration))
    })
})

const recipes: Record<string, Effect.Effect<unknown, unknown, Dlock.Dlock>> = {
  oauth: Effect.gen(function*() {
    const ask = Effect.delay(Effect.timeoutOption(accessToken("account"), "30 millis"), "10 millis")
    const caller = Effect.repeat(ask, { until: (token) => token._tag === "Some" && Number(token.value) >= 3 })
    const startedAt = Date.now()
    yield* Effect.all(Array.from({ length: 10 }, () => caller), { concurrency: "unbounded" })
    yield* report({ startedAt, endedAt: Date.now() })
  }).pipe(Effect.provideService(OAuth, oauth)),

  rejected: Effect.gen(function*() {
    const rejected = yield* accessToken("account")
    yield* report({ rejected })
    yield* untilSet("401")
    // Some requests see their 401 during the exchange, and others after it.
    const tokens = yield* Effect.forEach(
      [0, 0, 60, 200, 400],
      (millis) => Effect.delay(accessToken("account", rejected), millis),
      { concurrency: "unbounded" }
    )
    yield* report({ tokens })
  }).pipe(Effect.provideService(OAuth, oauth)),

  migrations: Effect.flatMap(database.appliedMigrations, (applied) => report({ startedWith: applied })).pipe(
    Effect.provide(Layer.provide(layerMigrations(["users", "orders"]), Layer.succeed(Database, database)))
  ),

  partitions: spread(
    "orders",
    12,
    (partition) => {
      const change = (isRunning: boolean) =>
        Effect.suspend(() => report({ partition, isRunning, at: process.hrtime.bigint() }))
      return Effect.acquireUseRelease(change(true), () => Effect.never, () => change(false))
    }
  ),

  tenants: Effect.forEach(
    Array.from({ length: name === "small" ? 1 : 20 }),
    () => fairly(name, Effect.andThen(report({ running: name }), untilSet("finish"))),
    { concurrency: "unbounded" }
  ).pipe(Effect.andThen(report({ isComplete: true })))
}

const program = Effect.gen(function*() {
  yield* Dlock.health
  yield* report({ isReady: true })
  yield* Effect.promise(() => once(process, "message"))
  yield* recipes[recipe] ?? Effect.die(new Error(`There is no recipe ${recipe}`))
  return yield* Effect.never
})

await Effect.runPromise(Effect.provide(program, Dlock.layerRedis({ url, prefix, ttl: "4 seconds" })))
