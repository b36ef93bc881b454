/** The recipes meet a step that throws or hangs, a retry, a backlog, a lost lock and a shutdown. */
import * as TestEdition from "#test-edition"
import { PgliteClient } from "@effect/sql-pglite"
import { assert, describe, it, layer } from "@effect/vitest"
import type { Scope } from "effect"
import { Deferred, Effect, Fiber, Layer } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { SqlClient } from "effect/sql"
import { TestClock } from "effect/testing"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { expect, vi } from "vitest"
import { bothLocks } from "../../../examples/bothLocks.js"
import { Catalog, product, update } from "../../../examples/cache.js"
import { page } from "../../../examples/cacheGroup.js"
import { exclusively } from "../../../examples/errors.js"
import { publish } from "../../../examples/fencingPostgres.js"
import { Database, layerMigrations } from "../../../examples/migrations.js"
import { accessToken, OAuth } from "../../../examples/oauthToken.js"
import { spread } from "../../../examples/partitions.js"
import { cachedCatalog } from "../../../examples/promiseCache.js"
import { onTick } from "../../../examples/promiseScheduler.js"
import { accessToken as promisedToken } from "../../../examples/promiseToken.js"
import { Printer } from "../../../examples/service.js"
import { charge } from "../../../examples/shop.js"
import { fairly } from "../../../examples/tenants.js"
import { balance, deposit } from "../../../examples/transactions.js"
import { geocode } from "../../../examples/upstream.js"
import { onPayment, Orders } from "../../../examples/webhook.js"
import { longTtl } from "../../support/longTtl.js"
import { redisUrl } from "../../support/needs.js"
import { isFree, untilFree } from "../../support/processes.js"
import { until } from "../../support/until.js"
import { failureOf, spyOnErrors } from "./support.js"

const { andThen, as, forkChild, gen, provide, provideService, succeed, suspend, sync } = Effect

type Step = Effect.Effect<void>
type Call<R = never> = Effect.Effect<unknown, unknown, Dlock.Dlock | Scope.Scope | R>
type Recipe = (step: Step) => Call

const url = redisUrl()
const broken = Effect.die(new Error("out of order"))

const withLog = <R = never>(locks: Layer.Layer<Dlock.Dlock, unknown>, body: (log: () => string) => Call<R>) => {
  const lines: Array<string> = []
  return body(() => lines.join("\n")).pipe(
    Effect.scoped,
    provide(locks),
    TestEdition.loggedTo(({ cause, message }) => void lines.push(`${String(message)} ${cause}`))
  )
}
const ownRedis = () => Dlock.layerRedis({ url, prefix: randomUUID(), ttl: longTtl })
const onRedis = (name: string, body: (log: () => string) => Call) => it.live(name, () => withLog(ownRedis(), body))
const inMemory = (name: string, body: (log: () => string) => Call) =>
  it.effect(name, () => withLog(Dlock.layerMemory, body))

/** Starts a recipe, and returns once it is in a step that waits for `resume`, and then throws. */
const startStuck = <R = never>(recipe: (step: Step) => Call<R>) =>
  gen(function*() {
    const gate = yield* Deferred.make<void>()
    const steps = { started: 0, ended: 0 }
    const step = sync(() => steps.started++).pipe(
      andThen(Deferred.await(gate)),
      andThen(broken),
      Effect.ensuring(sync(() => steps.ended++))
    )
    const caller = yield* forkChild(recipe(step))
    yield* until(() => steps.started > 0)
    return { caller, resume: Deferred.succeed(gate, undefined), steps }
  })

const migrate: Recipe = (step) =>
  Layer.build(layerMigrations(["users"])).pipe(
    provideService(Database, { appliedMigrations: succeed([]), migrate: () => step })
  )
const print: Recipe = (step) => provide(Effect.flatMap(Printer, ({ print }) => print(["a"])), Printer.layer(() => step))

const holders: ReadonlyArray<readonly [string, Recipe, string, Dlock.Kind]> = [
  ["errors", (step) => exclusively("key", step), "key", "lock"],
  ["migrations", migrate, "migrations", "lock"],
  ["service", print, "printer", "lock"],
  ["tenants, the own permit", (step) => fairly("a", step), "exports:a", "semaphore"],
  ["tenants, the shared permit", (step) => fairly("a", step), "exports", "semaphore"],
  ["upstream", (step) => geocode(step), "geocoder", "semaphore"]
]

for (const [name, recipe, key, kind] of holders) {
  describe(name, () => {
    onRedis("A backlog of steps that throw drains, every caller is told, and a retry succeeds", () =>
      gen(function*() {
        const calls = Array.from({ length: 10 }, () => failureOf(recipe(broken)))
        for (const failure of yield* Effect.all(calls, { concurrency: 10 })) assert.include(failure, "out of order")
        yield* recipe(Effect.void)
        assert.isTrue(yield* isFree(yield* Dlock.Dlock, key, kind))
      }))

    onRedis("A lost lock stops the step and is reported, and a retry succeeds", (log) =>
      gen(function*() {
        const { caller, steps } = yield* startStuck(recipe)
        yield* Dlock.forceRelease(key, kind)
        const failure = yield* failureOf(Fiber.join(caller))
        assert.include(name === "errors" ? log() : failure, "LockLostError")
        assert.strictEqual(steps.ended, 1)
        yield* recipe(Effect.void)
      }))

    onRedis("An interruption stops the step, and frees the key", () =>
      gen(function*() {
        const { caller, steps } = yield* startStuck(recipe)
        yield* Fiber.interrupt(caller)
        assert.strictEqual(steps.ended, 1)
        assert.isTrue(yield* isFree(yield* Dlock.Dlock, key, kind))
      }))
  })
}

const cache: Recipe = (step) =>
  provideService(product("a"), Catalog, { load: (sku) => as(step, { sku, price: 1 }), save: () => Effect.void })
const cacheGroup: Recipe = (step) => page("site", "/", as(step, "text"))
const webhook: Recipe = (step) => provideService(onPayment({ id: "1", order: "7" }), Orders, { markPaid: () => step })
const oauthToken: Recipe = (step) =>
  provideService(accessToken("a"), OAuth, {
    grantOf: succeed,
    loadRefreshToken: () => succeed("0"),
    exchange: () => succeed({ accessToken: "1", refreshToken: "1", expiresInSeconds: 60 }),
    saveRefreshToken: () => step
  })

describe("shared jobs", () => {
  for (const [name, recipe] of Object.entries({ cache, cacheGroup })) {
    inMemory(`${name}: a step that throws fails its caller, and a retry succeeds`, () =>
      gen(function*() {
        assert.include(yield* failureOf(recipe(broken)), "out of order")
        yield* recipe(Effect.void)
      }))
  }

  for (const [name, recipe] of Object.entries({ cacheGroup })) {
    inMemory(`${name}: a step that hangs is given up, and a retry succeeds`, () =>
      gen(function*() {
        const { caller, steps } = yield* startStuck(recipe)
        yield* TestClock.adjust("6 minutes")
        assert.strictEqual(steps.ended, 1)
        assert.include(yield* failureOf(Fiber.join(caller)), "maxRun")
        yield* recipe(Effect.void)
      }))

    onRedis(`${name}: the step stops when its last caller is interrupted, and a retry succeeds`, () =>
      gen(function*() {
        const { caller, steps } = yield* startStuck(recipe)
        yield* Fiber.interrupt(caller)
        yield* until(() => steps.ended === 1)
        yield* recipe(Effect.void)
      }))
  }

  for (const [name, recipe] of Object.entries({ cache, oauthToken, webhook })) {
    inMemory(`${name}: a step that throws after its caller has left is logged`, (log) =>
      gen(function*() {
        const { caller, resume } = yield* startStuck(recipe)
        yield* andThen(Fiber.interrupt(caller), resume)
        yield* TestClock.adjust("5 seconds")
        assert.include(log(), "out of order")
      }))
  }

  inMemory("webhook: the log names every event that fails", (log) =>
    gen(function*() {
      for (let id = 0; id < 30; id++) {
        yield* Effect.exit(provideService(onPayment({ id: `${id}`, order: "7" }), Orders, { markPaid: () => broken }))
        assert.include(log(), `event ${id} failed`)
      }
    }))

  onRedis("oauthToken: a save that throws is repeated, so the new refresh token is not lost", () =>
    gen(function*() {
      let saves = 0
      assert.strictEqual(yield* oauthToken(suspend(() => ++saves === 1 ? broken : Effect.void)), "1")
      assert.strictEqual(saves, 2)
    }))

  inMemory("cache: an update that is interrupted after its commit still forgets the old price", () =>
    gen(function*() {
      let price = 1
      const load = (sku: string) => sync(() => ({ sku, price }))
      const ask = provideService(product("a"), Catalog, { load, save: () => Effect.void })
      yield* ask
      const { caller } = yield* startStuck((step) =>
        provideService(update({ sku: "a", price: 2 }), Catalog, {
          load,
          save: () => andThen(sync(() => price++), step)
        })
      )
      yield* Fiber.interrupt(caller)
      assert.strictEqual((yield* ask).price, 2)
    }))
})

describe("work in the background", () => {
  inMemory("shop: a charge that loses its lock after its client has left is logged", (log) =>
    gen(function*() {
      const client = yield* forkChild(charge("42"))
      yield* TestClock.adjust("100 millis")
      yield* forkChild(Fiber.interrupt(client), { startImmediately: true })
      yield* Dlock.forceRelease("customer:42")
      yield* TestClock.adjust("1 second")
      assert.include(log(), "LockLostError")
    }))

  const partitions: Recipe = (step) => spread("orders", 1, () => andThen(step, Effect.never))

  for (
    const [name, recipe, key, kind] of [
      ["partitions", partitions, "orders:0", "lock"],
      ["partitions", partitions, "orders:members", "semaphore"]
    ] as const
  ) {
    onRedis(
      `${name}: the work starts again after the loss of ${key}, and an interruption ends it`,
      (log) =>
        gen(function*() {
          const { caller, steps } = yield* startStuck(recipe)
          yield* Dlock.forceRelease(key, kind)
          yield* until(() => steps.started === 2)
          assert.include(log(), key)
          yield* Fiber.interrupt(caller)
          assert.deepStrictEqual(steps, { started: 2, ended: 2 })
        })
    )
  }

  onRedis(
    "partitions: work that throws is logged and starts again, and an interruption leaves the group",
    (log) =>
      gen(function*() {
        const { caller, resume, steps } = yield* startStuck(partitions)
        yield* andThen(resume, until(() => steps.started > 1))
        assert.include(log(), "out of order")
        yield* Fiber.interrupt(caller)
        yield* untilFree(yield* Dlock.Dlock, "orders:members", "semaphore")
      })
  )
})

layer(PgliteClient.layer(), { excludeTestServices: true, timeout: "2 minutes" })("Postgres", (it) => {
  it.effect("transactions: a deposit that the database refuses fails alone in a backlog", () =>
    withLog(ownRedis(), () =>
      gen(function*() {
        const sql = yield* SqlClient.SqlClient
        yield* sql`create table accounts (id text primary key, cents integer not null check (cents >= 0))`
        yield* andThen(sql`insert into accounts values ('a', 0)`, balance("a"))
        const deposits = [1, -100, 2].map((cents) => Effect.isSuccess(deposit("a", cents)))
        assert.deepStrictEqual(yield* Effect.all(deposits, { concurrency: 3 }), [true, false, true])
        assert.strictEqual(yield* balance("a"), 3)
      })))

  it.effect("fencingPostgres: a report that throws or loses its lock writes nothing, and a retry does", () =>
    withLog(ownRedis(), () =>
      gen(function*() {
        const sql = yield* SqlClient.SqlClient
        yield* sql`create table reports (day text primary key, body text not null, fence bigint not null)`
        assert.include(yield* failureOf(publish("monday", broken)), "out of order")
        const { caller } = yield* startStuck((step) => publish("monday", as(step, "lost")))
        yield* Dlock.forceRelease("report:monday")
        assert.include(yield* failureOf(Fiber.join(caller)), "LockLostError")
        assert.lengthOf(yield* sql`select body from reports`, 0)
        yield* publish("monday", succeed("done"))
        assert.lengthOf(yield* sql`select body from reports`, 1)
      })))
})

describe("promises", () => {
  const makeLocks = () => DlockPromise.make({ url, prefix: randomUUID(), ttl: longTtl })
  const fail = () => Promise.reject(new Error("out of order"))

  it("bothLocks: the new lock is released if the old lock or the job throws", async () => {
    await using locks = makeLocks()
    await expect(bothLocks(locks, fail).withLock("a", () => {})).rejects.toThrow("out of order")
    await expect(bothLocks(locks, (_, job) => job()).withMulti(["a", "b"], fail)).rejects.toThrow("out of order")
    assert.strictEqual((await locks.inspect("a")).used, 0)
  })

  it("promiseToken: a request that throws is not cached", async () => {
    await using locks = makeLocks()
    await expect(promisedToken(locks, fail)).rejects.toThrow("out of order")
    assert.strictEqual(await promisedToken(locks, async () => ({ accessToken: "1", expiresInSeconds: 60 })), "1")
  })

  it("promiseCache: a load that throws after its caller has timed out is logged", async () => {
    const errors = spyOnErrors()
    await using locks = DlockPromise.make(Dlock.layerMemory)
    const load = (): Promise<never> => asked.then(fail, fail)
    const asked: Promise<unknown> = Promise.resolve().then(() =>
      cachedCatalog(locks, { load, save: fail }).product("a")
    )
    await expect(asked).rejects.toMatchObject({ name: "TimeoutError" })
    await expect.poll(() => errors.join()).toContain("out of order")
  })

  it("promiseCache: a save that throws after its commit still forgets the old price", async () => {
    await using locks = DlockPromise.make(Dlock.layerMemory)
    let price = 1
    const catalog = cachedCatalog(locks, { load: async () => ({ price }), save: () => fail().finally(() => price++) })
    await catalog.product("a")
    await expect(catalog.setPrice("a", 2)).rejects.toThrow("out of order")
    assert.deepStrictEqual(await catalog.product("a"), { price: 2 })
  })

  it("promiseScheduler: a job starts again after a lost lock, and is stopped and reported at a shutdown", async () => {
    const errors = spyOnErrors()
    await using locks = makeLocks()
    let runs = 0
    const tick = onTick(locks, "report", async ({ signal }) => {
      runs++
      await once(signal, "abort")
      signal.throwIfAborted()
    })
    await vi.waitUntil(() => runs === 1, 20_000)
    await locks.forceRelease("report")
    await vi.waitUntil(() => runs === 2, 20_000)
    await Promise.all([locks.close(), tick])
    assert.include(errors.join(), "report failed")
  })
})
