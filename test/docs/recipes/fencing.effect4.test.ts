/** The fencing of docs/fencing.md, on Postgres. */
import { PgliteClient } from "@effect/sql-pglite"
import { assert, expect, layer } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { SqlClient } from "effect/sql"
import { readFileSync } from "node:fs"
import { publish, save } from "../../../examples/fencingPostgres.js"
import { setBalance } from "../../../examples/promiseFencing.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"

const DlockLive = Dlock.layerRedis({ ...sharedRedis(), ttl: longTtl })
const stores = [["memory", Dlock.layerMemory], ["Redis", DlockLive]] as const

/** The token of a former holder. */
const staleToken = (key: string) => Effect.scoped(Effect.map(Dlock.once(key), ({ fencingToken }) => fencingToken))

// Postgres needs a few seconds of CPU time to start.
layer(PgliteClient.layer(), { excludeTestServices: true, timeout: "2 minutes" })("Postgres", (it) => {
  for (const [name, DlockLive] of stores) {
    it.effect(`Postgres refuses a write by a former holder of the lock, with locks in ${name}`, () =>
      Effect.gen(function*() {
        const sql = yield* SqlClient.SqlClient
        yield* sql`create table if not exists reports (day text primary key, body text not null, fence bigint not null)`
        const day = `of ${name}`
        const stale = yield* staleToken(`report:${day}`)
        yield* publish(day, Effect.succeed("first"))
        yield* publish(day, Effect.succeed("second"))
        assert.strictEqual((yield* Effect.flip(save(day, "late", stale)))._tag, "Superseded")
        assert.deepStrictEqual(yield* sql`select body from reports where day = ${day}`, [{ body: "second" }])
      }).pipe(Effect.provide(DlockLive)))
  }

  it.effect("The statements of the manual let no former holder write between a read and a write", () =>
    Effect.gen(function*() {
      const sql = yield* SqlClient.SqlClient
      const [write = "", read = ""] = readFileSync("docs/fencing.md", "utf8").match(/update accounts [^`\n]+/g) ?? []
      const [former, present] = [1, 2]
      yield* sql`create table accounts as select 'a' as id, 10 as balance, 0::bigint as fence`
      assert.deepStrictEqual(yield* sql.unsafe(read, [present, "a"]), [{ balance: 10 }])
      yield* sql.unsafe(write, [99, former, "a"])
      assert.deepStrictEqual(yield* sql`select balance from accounts`, [{ balance: 10 }])
      yield* sql.unsafe(write, [15, present, "a"])
      assert.deepStrictEqual(yield* sql`select balance from accounts`, [{ balance: 15 }])
      yield* sql`drop table accounts`
    }))

  it.effect("With promises, a write fails if a later holder has written", () =>
    Effect.gen(function*() {
      const sql = yield* SqlClient.SqlClient
      yield* sql`create table accounts (id text, balance integer, fence bigint not null default 0)`
      yield* sql`insert into accounts values ('a', 10, default), ('b', 10, 9000000000000000)`
      const query = async (text: string, values: Array<unknown>) => ({
        rows: await Effect.runPromise(sql.unsafe(text, values))
      })
      yield* Effect.promise(async () => {
        await using locks = DlockPromise.make(Dlock.layerMemory)
        await setBalance(locks, { query }, "a", 15)
        await expect(setBalance(locks, { query }, "b", 15)).rejects.toThrow("A later holder")
      })
      assert.deepStrictEqual(yield* sql`select balance from accounts order by id`, [{ balance: 15 }, { balance: 10 }])
      yield* sql`drop table accounts`
    }))
})
