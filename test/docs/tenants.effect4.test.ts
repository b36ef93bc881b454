/** Rule 1 of docs/http.md, on a public route whose page depends on the tenant. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { Dlock } from "effect-dlock"
import * as HttpFanout from "effect-dlock/HttpFanout"
import { HttpServerRequest, HttpServerResponse } from "effect/http"
import { listingsOf, textOf } from "./listings.js"

const home = Effect.map(
  Effect.delay(HttpServerRequest.HttpServerRequest, 50),
  ({ headers }) => HttpServerResponse.text(headers["x-forwarded-host"] ?? "")
)

const pagesWith = (ignore: ReadonlyArray<string | RegExp>) =>
  Effect.forEach(["a.example", "b.example"], (tenant) => {
    const headers = { "x-forwarded-host": tenant, "cookie": tenant }
    const request = HttpServerRequest.fromWeb(new Request("http://app.example/", { headers }))
    return HttpFanout.middleware({ ignore })(home).pipe(
      Effect.provideService(HttpServerRequest.HttpServerRequest, request),
      Effect.flatMap((response) => Effect.promise(() => HttpServerResponse.toWeb(response).text())),
      Effect.scoped
    )
  }, { concurrency: 2 }).pipe(Effect.provide(Dlock.layerMemory))

it.live("That a route is public does not allow ignoring its tenant's header, and the rule says what does", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* pagesWith(["cookie", "x-forwarded-host"]), ["a.example", "a.example"])
    assert.match(textOf("docs/http.md"), /^1\. \*\*`ignore` only headers that the response does not depend on\./m)
  }))

it.live("With the headers that the listing ignores, each tenant gets its own page", () =>
  Effect.gen(function*() {
    const [list] = /(?<=ignore: )\[.*\]/.exec(listingsOf("docs/http.md")[1]!)!
    assert.deepStrictEqual(yield* pagesWith(new Function(`return ${list}`)()), ["a.example", "b.example"])
  }))
