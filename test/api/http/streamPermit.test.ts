/** What docs/effect.md says of a permit in the scope of a streaming route. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Stream from "effect/Stream"
import { Dlock } from "../../../src/index.js"
import { untilFree } from "../../support/processes.js"

it.live("`maxHold` frees the permit of a HEAD request, whose scope Effect 3 never closes", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const downloads = yield* dlock.semaphore("downloads", { permits: 1, maxHold: 100 })
    const route = Effect.as(downloads.take(), HttpServerResponse.stream(Stream.make(new Uint8Array(1))))
    const handle = HttpEffect.toWebHandler(TestEdition.silent(route))
    const { status } = yield* Effect.promise(() => handle(new Request("http://localhost/", { method: "HEAD" })))
    assert.strictEqual(status, 200)
    yield* untilFree(dlock, "downloads", "semaphore")
  }).pipe(Effect.provide(Dlock.layerMemory)))
