/** The rules of the manual for transactions, on Postgres. */
import { PgliteClient } from "@effect/sql-pglite"
import { assert, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { SqlClient } from "effect/sql"
import { Catalog, product, update } from "../../../examples/cache.js"
import { accessToken, OAuth } from "../../../examples/oauthToken.js"
import { balance, deposit } from "../../../examples/transactions.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { isFree, newKey } from "../../support/processes.js"

const { andThen, gen, map, orDie, provideService } = Effect

/** A row with the value 1. */
const makeAccount = gen(function*() {
  const [sql, id] = [yield* SqlClient.SqlClient, yield* newKey]
  yield* sql`create table if not exists accounts (id text primary key, cents integer not null)`
  yield* sql`insert into accounts values (${id}, 1)`
  const get = orDie(map(sql`select cents from accounts where id = ${id}`, ([row]) => Number(row?.["cents"])))
  const set = (cents: number) => Effect.asVoid(orDie(sql`update accounts set cents = ${cents} where id = ${id}`))
  const rolledBack = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Effect.flip(sql.withTransaction(andThen(orDie(effect), Effect.fail("out of stock"))))
  const catalog = Catalog.of({ load: (sku) => map(get, (price) => ({ sku, price })), save: ({ price }) => set(price) })
  return { catalog, get, id, rolledBack, set, sql }
})

const down = new Dlock.BackendError({ operation: "forget", reason: "Unreachable", outcome: "NotApplied", cause: "" })

const failingForget = (times: number) =>
  Effect.provideServiceEffect(
    Dlock.Dlock,
    map(Dlock.Dlock, (dlock) => ({
      ...dlock,
      forget: (id: string) => times-- > 0 ? Effect.fail(down) : dlock.forget(id)
    }))
  )

const Live = Layer.merge(PgliteClient.layer(), Dlock.layerRedis({ ...sharedRedis(), ttl: longTtl }))

layer(Live, { excludeTestServices: true, timeout: "2 minutes" })("transactions", (it) => {
  // PGlite runs one transaction at a time, so concurrent deposits would add up even without a lock.
  it.effect("A deposit commits under the lock, and forgets the balance after that", () =>
    gen(function*() {
      const [{ id, sql }, dlock] = [yield* makeAccount, yield* Dlock.Dlock]
      const atCommit: Array<unknown> = []
      const look = map(
        Effect.all({ isFree: isFree(dlock, `account:${id}`), cached: orDie(balance(id)) }),
        (seen) => atCommit.push(seen)
      )
      const withTransaction = (work: Effect.Effect<unknown>) => Effect.tap(sql.withTransaction(work), look)
      const watched = new Proxy(sql, {
        get: (_, name) => name === "withTransaction" ? withTransaction : Reflect.get(sql, name)
      })
      yield* balance(id)
      yield* provideService(deposit(id, 5), SqlClient.SqlClient, watched)
      assert.deepStrictEqual(atCommit, [{ isFree: false, cached: 1 }])
      assert.strictEqual(yield* balance(id), 6)
    }))

  it.effect("A deposit retries forget, and is made once even if forget never succeeds", () =>
    gen(function*() {
      const { get, id } = yield* makeAccount
      yield* andThen(balance(id), deposit(id, 5).pipe(failingForget(1)))
      assert.strictEqual(yield* balance(id), 6)
      yield* deposit(id, 5).pipe(failingForget(Infinity))
      assert.deepStrictEqual([yield* get, yield* balance(id)], [11, 6])
    }))

  it.effect("cache: an update retries forget", () =>
    gen(function*() {
      const { catalog, id: sku } = yield* makeAccount
      const steps = product(sku).pipe(andThen(update({ sku, price: 2 })), andThen(product(sku)), failingForget(1))
      assert.strictEqual((yield* provideService(steps, Catalog, catalog)).price, 2)
    }))

  it.effect("cache: a call inside a transaction caches an uncommitted price, which a rollback forgets", () =>
    gen(function*() {
      const { catalog, get, id, rolledBack, set } = yield* makeAccount
      const ask = provideService(product(id), Catalog, catalog)
      const cached = provideService(product(id), Catalog, { ...catalog, load: () => Effect.die("not cached") })
      yield* rolledBack(andThen(andThen(set(0), ask), map(cached, ({ price }) => assert.strictEqual(price, 0))))
      assert.deepStrictEqual([yield* get, (yield* ask).price], [1, 1])
    }))

  it.effect("OAuth: a rollback undoes the saved refresh token, unless the call precedes the transaction", () =>
    gen(function*() {
      const { get, id, rolledBack, set } = yield* makeAccount
      const ask = provideService(accessToken(id, "rejected"), OAuth, {
        grantOf: Effect.succeed,
        loadRefreshToken: () => map(get, String),
        saveRefreshToken: (_, token) => set(Number(token)),
        exchange: (token) =>
          Effect.succeed({ accessToken: "rejected", refreshToken: `${Number(token) + 1}`, expiresInSeconds: 60 })
      })
      yield* rolledBack(ask)
      assert.strictEqual(yield* get, 1)
      yield* andThen(ask, rolledBack(set(0)))
      assert.strictEqual(yield* get, 2)
    }))
})
