/** R82 (leftover work) for `HttpFanout`, which calls `fanout` for a response and for its url's generation. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { wrapStore } from "../../support/wrapStore.js"

it.live("A response from the cache of another url reports the generation that it has not waited for", () =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const direct = yield* server.connect("function")
    const store = wrapStore(direct, (command) => Effect.delay(command, 5))
    const joins = Latch.makeUnsafe(true)
    const flights: typeof store.flights = {
      ...store.flights,
      join: (request) => Effect.tap(direct.flights.join(request), () => joins.await)
    }
    const pending: Array<Promise<void>> = []
    const dlock = yield* Assembly.make({ ...store, flights }, { waitUntil: (work) => pending.push(work) })
    const reported: Array<number> = []
    const handle = HttpEffect.toWebHandler(
      Effect.succeed(HttpServerResponse.text("page")).pipe(
        HttpFanout.middleware({ keep: "1 minute", key: () => "page" }),
        Effect.tap(() => Effect.sync(() => reported.push(pending.length))),
        Effect.provideService(Dlock.Dlock, dlock)
      )
    )
    const get = (path: string) => Effect.promise(() => handle(new Request(`http://shop.example${path}`)))
    yield* get("/a")
    yield* joins.close
    yield* get("/b")
    assert.deepStrictEqual(reported, [0, 1])
  }))
