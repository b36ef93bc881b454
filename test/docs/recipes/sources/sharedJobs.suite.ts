/** The caches and the webhook, on Postgres. */
import { assert } from "@effect/vitest"
import { Clock, Effect, Fiber, Stream } from "effect"
import type { Dlock, DlockPromise } from "effect-dlock"
import type { SqlClient } from "effect/sql"
import { vi } from "vitest"
import { Catalog, product, update } from "../../../../examples/cache.js"
import { page } from "../../../../examples/cacheGroup.js"
import { cachedCatalog } from "../../../../examples/promiseCache.js"
import { onPayment, Orders } from "../../../../examples/webhook.js"
import { untilFollowers, untilFound } from "../../../support/processes.js"
import { failureOf } from "../support.js"
import type { Test } from "./fleet.js"
import { column, makeFleet, makeGate, shortTtl } from "./fleet.js"

const { andThen, forkChild, gen, map, orDie, promise, provideService, runPromise, sync, tap } = Effect

/** On a busy machine, the callers of a cache would time out before the event that a test is about. */
const withoutTimeout = Effect.updateService(
  Clock.Clock,
  (clock): Clock.Clock => Object.create(clock, { sleep: { value: () => Effect.never } })
)

const scopedSpy = <Spy extends { mockRestore(): void }>(spy: () => Spy) =>
  Effect.acquireRelease(sync(spy), (spy) => sync(() => spy.mockRestore()))

/** Each job runs `step` after its statement, and before its commit if it has one. */
const makeShop = (sql: SqlClient.SqlClient, step: Effect.Effect<void> = Effect.void) =>
  gen(function*() {
    yield* sql`create table products (sku text primary key, price integer not null check (price > 0))`
    yield* sql`insert into products values ('a', 1)`
    yield* sql`create table payments (order_id text not null)`
    const load = (sku: string) =>
      column(sql`select price from products where sku = ${sku}`).pipe(
        map(([price]) => ({ sku, price: Number(price) })),
        tap(step)
      )
    const save = (sku: string, price: number) =>
      Effect.asVoid(orDie(sql`update products set price = ${price} where sku = ${sku}`))
    const markPaid = (order: string) =>
      orDie(sql.withTransaction(andThen(sql`insert into payments values (${order})`, step)))
    const withCatalog = provideService(Catalog, { load, save: ({ price, sku }) => save(sku, price) })

    // Each yields 1 if all is well: the price, or the number of payments.
    const calls: Record<"cache" | "cacheGroup" | "webhook", Effect.Effect<number, unknown, Dlock.Dlock>> = {
      cache: product("a").pipe(withCatalog, withoutTimeout, map(({ price }) => price)),
      cacheGroup: map(page("shop", "/a", map(load("a"), ({ price }) => `${price}`)), Number),
      webhook: onPayment({ id: "1", order: "7" }).pipe(
        provideService(Orders, { markPaid }),
        andThen(sql`select order_id from payments`),
        map((rows) => rows.length)
      )
    }

    const withPromises = (locks: DlockPromise.Instance) =>
      gen(function*() {
        yield* scopedSpy(() => vi.spyOn(AbortSignal, "timeout").mockImplementation(() => new AbortController().signal))
        const errors = yield* scopedSpy(() => vi.spyOn(console, "error").mockImplementation(() => {}))
        const catalog = cachedCatalog(locks, {
          load: (sku, signal) => runPromise(load(sku), { signal }),
          save: (sku, price) => runPromise(save(sku, price))
        })
        return {
          log: () => errors.mock.calls.join(),
          price: promise(async () => (await catalog.product("a")).price),
          setPrice: (price: number) => promise(() => catalog.setPrice("a", price))
        }
      })

    return { calls, save, setPrice: (price: number) => withCatalog(update({ sku: "a", price })), withPromises }
  })

export const sharedJobs = (test: Test) => {
  for (const [name, table] of [["cache", "products"], ["cacheGroup", "products"], ["webhook", "payments"]] as const) {
    test(
      `${name}: a statement that fails is not cached, and a backlog on two hosts then shares one run`,
      function*(sql) {
        const { start } = makeFleet()
        const [a, b, gate] = [yield* start, yield* start, yield* makeGate]
        const call = (yield* makeShop(sql, gate.step)).calls[name]
        yield* sql`alter table ${sql(table)} rename to missing`
        assert.include(yield* failureOf(a.run(call)), "does not exist")
        yield* untilFound(orDie(Stream.runCount(b.dlock.list())), (running) => running === 0)
        yield* andThen(sql`alter table missing rename to ${sql(table)}`, gate.open)
        const backlog = Array.from({ length: 20 }, (_, index) => (index % 2 ? a : b).run(call))
        assert.deepStrictEqual(yield* Effect.all(backlog, { concurrency: 20 }), backlog.map(() => 1))
        assert.strictEqual(gate.counts.runs, 1)
      }
    )

    test(`${name}: a lost lease stops the job, and its caller gets the result of the next run`, function*(sql) {
      const { loseLeases, start } = makeFleet(shortTtl)
      const [host, gate] = [yield* start, yield* makeGate]
      const caller = yield* host.fork((yield* makeShop(sql, gate.step)).calls[name])
      yield* andThen(gate.reached, loseLeases)
      assert.strictEqual(yield* Fiber.join(caller), 1)
      assert.deepStrictEqual(gate.counts, { runs: 2, interrupted: 1 })
    })
  }

  for (const [name, id] of [["cache", "product:a"], ["webhook", "payment-event:1"]] as const) {
    test(
      `${name}: closing the layer stops the job and fails its caller, and a waiting host takes over`,
      function*(sql) {
        const { log, start } = makeFleet()
        const [a, b, gate] = [yield* start, yield* start, yield* makeGate]
        const call = (yield* makeShop(sql, gate.step)).calls[name]
        const leader = yield* tap(a.fork(call), gate.reached)
        const follower = yield* b.fork(call)
        yield* andThen(untilFollowers(b.dlock, id, 1), a.close)
        assert.include(yield* failureOf(Fiber.join(leader)), "BackendError")
        assert.strictEqual(yield* Fiber.join(follower), 1)
        assert.deepStrictEqual(gate.counts, { runs: 2, interrupted: 1 })
        assert.notInclude(log(), "maxRun")
      }
    )
  }

  test("cache: an update that Postgres refuses fails, and the next one reaches another host", function*(sql) {
    const { start } = makeFleet()
    const [a, b, { calls, setPrice }] = [yield* start, yield* start, yield* makeShop(sql)]
    assert.include(yield* failureOf(a.run(setPrice(0))), "check constraint")
    assert.strictEqual(yield* b.run(calls.cache), 1)
    yield* a.run(setPrice(2))
    assert.strictEqual(yield* b.run(calls.cache), 2)
  })

  test("promiseCache: a lost lease aborts the load, and its caller gets the result of the next one", function*(sql) {
    const { loseLeases, startPromises } = makeFleet(shortTtl)
    const [locks, gate] = [yield* startPromises, yield* makeGate]
    const { save, withPromises } = yield* makeShop(sql, gate.step)
    const caller = yield* forkChild((yield* withPromises(locks)).price)
    yield* Effect.all([gate.reached, save("a", 2), loseLeases])
    assert.strictEqual(yield* Fiber.join(caller), 2)
    assert.deepStrictEqual(gate.counts, { runs: 2, interrupted: 1 })
  })

  test("promiseCache: a shutdown lets the load finish, and fill the cache for other hosts", function*(sql) {
    const { startPromises } = makeFleet()
    const [a, b, gate] = [yield* startPromises, yield* startPromises, yield* makeGate]
    const { withPromises } = yield* makeShop(sql, gate.step)
    const { price } = yield* withPromises(a)
    const caller = yield* tap(forkChild(price), gate.reached)
    const closed = a.close()
    assert.include(yield* failureOf(price), "BackendError")
    yield* andThen(gate.open, promise(() => closed))
    assert.deepStrictEqual([yield* Fiber.join(caller), yield* (yield* withPromises(b)).price], [1, 1])
    assert.deepStrictEqual(gate.counts, { runs: 1, interrupted: 0 })
  })

  test("promiseCache: a forget that fails is reported, and does not hide the error of the save", function*(sql) {
    const locks = yield* makeFleet().startPromises
    const { log, setPrice } = yield* (yield* makeShop(sql)).withPromises(locks)
    yield* promise(() => locks.close())
    assert.include(yield* failureOf(setPrice(0)), "check constraint")
    assert.include(log(), "BackendError")
    assert.include(yield* failureOf(setPrice(2)), "BackendError")
  })
}
