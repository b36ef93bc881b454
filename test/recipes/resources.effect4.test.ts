/** The recipes of docs/recipes.md that need more than locks: a database, and a server that is written with promises. */
import { PgliteClient } from "@effect/sql-pglite"
import { assert, describe, it, layer } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { SqlClient } from "effect/sql"
import fastify from "fastify"
import { afterAll, inject, vi } from "vitest"
import { publish, save } from "../../examples/fencingPostgres.js"

const DlockLive = Dlock.layerRedis({ url: inject("redisUrl") })
const stores = [["memory", Dlock.layerMemory], ["Redis", DlockLive]] as const

// The module reads it when it is loaded.
vi.stubEnv("REDIS_URL", inject("redisUrl"))
const { runtime, withLock } = await import("../../examples/promises.js")
afterAll(() => runtime.dispose())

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
})

describe("locks for code that is written with promises", () => {
  it.live("a route waits for its turn, and leaves the queue when the client hangs up", () =>
    Effect.gen(function*() {
      const server = fastify()
      server.post("/charge", ({ signal }) => withLock("customer:42", () => Promise.resolve({ charged: 42 }), signal))
      yield* Effect.addFinalizer(() => Effect.promise(() => server.close()))
      const origin = yield* Effect.promise(() => server.listen({ host: "127.0.0.1", port: 0 }))
      const charge = Effect.tryPromise((signal) =>
        fetch(`${origin}/charge`, { method: "POST", signal }).then((response) => response.json())
      )
      const untilWaiting = (count: number) =>
        Effect.repeat(Dlock.inspect("customer:42"), { until: ({ waiting }) => waiting === count })

      yield* Effect.scoped(Effect.gen(function*() {
        yield* Dlock.lock("customer:42")
        const waiting = yield* Effect.forkChild(charge)
        yield* untilWaiting(1)
        yield* Fiber.interrupt(waiting)
        yield* untilWaiting(0)
      }))
      assert.deepStrictEqual(yield* charge, { charged: 42 })
    }).pipe(Effect.provide(DlockLive)))

  it("`withLock` for promises rejects with the error of the job", async () => {
    const error = new Error("no money")
    assert.strictEqual(await withLock("customer:43", () => Promise.reject(error)).catch((error) => error), error)
  })

  it("a hot reload of the module opens no second connection", async () => {
    vi.resetModules()
    const again = await import("../../examples/promises.js")
    assert.notStrictEqual(again.withLock, withLock)
    assert.strictEqual(again.runtime, runtime)
  })
})
