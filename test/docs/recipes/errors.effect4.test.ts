/** What the clients of an HttpApi see of a failure, with and without the advice of the manual. */
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { Dlock } from "effect-dlock"
import { HttpRouter, HttpServer } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { hostname } from "node:os"
import { exclusively, Unavailable } from "../../../examples/errors.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { newKey } from "../../support/processes.js"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}, { httpApiStatus: 404 }) {}

const Api = HttpApi.make("api").add(
  HttpApiGroup.make("all").add(
    HttpApiEndpoint.get("get", "/", { error: [NotFound, Unavailable, Dlock.DlockError] })
  )
)

const DlockLive = Dlock.layerRedis({ ...sharedRedis(), ttl: longTtl })
const missing = Effect.fail(new NotFound())

const respond = (work: Effect.Effect<void, NotFound | Unavailable | Dlock.DlockError, Dlock.Dlock>) =>
  Effect.gen(function*() {
    const provided = Effect.provideService(work, Dlock.Dlock, yield* Dlock.Dlock)
    const { dispose, handler } = HttpRouter.toWebHandler(
      HttpApiBuilder.layer(Api).pipe(
        Layer.provide(HttpApiBuilder.group(Api, "all", (handlers) => handlers.handle("get", () => provided))),
        Layer.provide(HttpServer.layerServices)
      )
    )
    yield* Effect.addFinalizer(() => Effect.promise(dispose))
    const response = yield* Effect.promise(() => handler(new Request("http://localhost/")))
    return { status: response.status, body: yield* Effect.promise(() => response.text()) }
  })

it.live("An error of the library shows a host to the client, unless it is mapped", () =>
  Effect.gen(function*() {
    const key = yield* newKey
    const losing = exclusively(key, Effect.andThen(Dlock.forceRelease(key), Effect.never))
    assert.deepStrictEqual(yield* respond(losing), { status: 500, body: "" })
    const closed = yield* Effect.provide(Dlock.Dlock, Dlock.layerRedis(sharedRedis()))
    assert.deepStrictEqual(yield* respond(exclusively(key, closed.forget(key))), { status: 500, body: "" })
    const notStarted = Effect.provideService(exclusively(key, Effect.void), Dlock.Dlock, closed)
    assert.deepStrictEqual(yield* respond(notStarted), { status: 503, body: `{"_tag":"Unavailable"}` })
    assert.strictEqual((yield* respond(exclusively(key, missing))).status, 404)
    yield* Dlock.lock(key)
    assert.include((yield* respond(Dlock.withLock(Effect.void, key, { wait: 0 }))).body, hostname())
  }).pipe(Effect.scoped, Effect.provide(DlockLive)))

it.live("The error of a shared job keeps its status, with or without a schema", () =>
  Effect.gen(function*() {
    const schema = { success: Schema.Void, error: NotFound }
    assert.strictEqual((yield* respond(Dlock.fanout("with", missing, { schema }))).status, 404)
    assert.strictEqual((yield* respond(Dlock.fanout("without", missing))).status, 404)
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.live("catchReasons does not match a reason that is a string", () =>
  Effect.gen(function*() {
    const invalid = Dlock.withLock(Effect.void, "")
    const error = yield* Effect.flip(Effect.catchReasons(invalid, "InvalidKeyError", { Empty: () => Effect.void }))
    assert.propertyVal(error, "reason", "Empty")
  }).pipe(Effect.provide(Dlock.layerMemory)))
