/** "Results and errors" of docs/shared-results.md, with Effect. */
import { PgliteClient } from "@effect/sql-pglite"
import { assert, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { HttpClient, HttpClientError, HttpClientResponse } from "effect/http"
import { SqlClient, SqlError } from "effect/sql"
import { findUser, NotFound } from "../../../examples/sharedQuery.js"
import { price } from "../../../examples/sharedRequest.js"

layer(Layer.merge(PgliteClient.layer(), Dlock.layerMemory), { timeout: "2 minutes" })("the errors of a job", (it) => {
  it.effect("A query gives its row, a real `NotFound` or a real `SqlError`", () =>
    Effect.gen(function*() {
      const sql = yield* SqlClient.SqlClient
      assert.instanceOf(yield* Effect.flip(findUser(1)), SqlError.SqlError)
      yield* sql`create table users as select 1 as id, 'Ada' as name, to_timestamp(5) as joined`
      assert.deepStrictEqual(yield* findUser(1), { name: "Ada", joined: new Date(5_000) })
      assert.instanceOf(yield* Effect.flip(findUser(2)), NotFound)
    }))

  it.effect("A request gives its body, or a real `HttpClientError` with its response", () =>
    Effect.gen(function*() {
      const client = (status: number) =>
        HttpClient.make((request) =>
          Effect.succeed(HttpClientResponse.fromWeb(request, Response.json({ cents: 30 }, { status })))
        )
      assert.deepStrictEqual(yield* Effect.provideService(price, HttpClient.HttpClient, client(200)), { cents: 30 })
      const error = yield* Effect.flip(Effect.provideService(price, HttpClient.HttpClient, client(429)))
      assert(error instanceof HttpClientError.HttpClientError)
      assert.strictEqual(error.response?.status, 429)
    }))

  it.effect("An `ArrayBuffer` and a `Float32Array` can be converted", () =>
    Effect.gen(function*() {
      const floats = Float32Array.of(0.1, NaN)
      const job = Effect.succeed({ bytes: new Uint8Array(floats.buffer), numbers: Array.from(floats) })
      const { bytes, numbers } = yield* Dlock.fanout("floats", job)
      assert.deepStrictEqual([new Float32Array(bytes.slice().buffer), Float32Array.from(numbers)], [floats, floats])
    }))

  it.effect("`orDie` turns off negative caching", () =>
    Effect.gen(function*() {
      const keep = () => 60_000
      yield* Effect.exit(Dlock.fanout("died", Effect.orDie(Effect.fail("missing")), { keep }))
      assert.strictEqual(yield* Dlock.fanout("died", Effect.succeed("ran"), { keep }), "ran")
    }))
})
