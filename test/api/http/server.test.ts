import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Option from "effect/Option"
import * as HttpFanout from "../../../src/HttpFanout.js"
import * as Request from "../../../src/internal/http/request.js"
import * as Server from "../../../src/internal/http/server.js"
import * as Outcome from "../../../src/internal/http/storedResponse.js"
import { worlds } from "./processes.js"
import { serverSuite, withoutRedis } from "./server.suite.js"

const idOf = (host: string, originalUrl: string) => {
  // SAFETY: the code under test reads only these fields of a request.
  const fields = { method: "GET", originalUrl, headers: { host }, remoteAddress: Option.none() }
  const request = fields as unknown as HttpServerRequest.HttpServerRequest
  const shared = Effect.flatMap(
    Server.factsOf(request, undefined),
    (asked) => Request.share("http-server/2", asked, Request.ignoring([]))
  )
  return Effect.map(shared, (shared) => Option.getOrUndefined(shared)?.id)
}

for (const world of worlds) serverSuite(world)
withoutRedis()

it.effect("A request whose host has a slash or another separator is not shared, so it cannot pose as another url", () =>
  Effect.gen(function*() {
    assert.isString(yield* idOf("a.example:8080", "/api/users"))
    assert.notStrictEqual(yield* idOf("a", "/b"), yield* idOf("b", "/b"))
    for (const host of ["a/api", "a?x=", "a#", "a b", "a\\api", "user@a"]) {
      assert.isUndefined(yield* idOf(host, "/users"), host)
    }
  }))

it.effect("A url with white space cannot pose as one with other headers", () =>
  Effect.gen(function*() {
    for (const url of ["/b c", "/b sha256:0123", "/b\u00a0c", "/b\nc"]) {
      assert.match(String(yield* idOf("a", url)), /^http-server\/2 GET sha256:[\da-f]{64}$/, url)
    }
  }))

it.effect("An `ignore` or `vary` that is not a list of header names is a defect that names the option", () =>
  Effect.gen(function*() {
    for (const option of ["ignore", "vary"]) {
      for (const names of ["cookie", [1], null]) {
        const app = HttpFanout.middleware({ [option]: names as never })(Effect.succeed(HttpServerResponse.empty()))
        const exit = yield* Effect.exit(app as Effect.Effect<unknown>)
        assert(Exit.isFailure(exit))
        assert.isTrue(Option.isNone(Cause.findErrorOption(exit.cause)))
        assert.include(String(Cause.squash(exit.cause)), `\`${option}\``)
      }
    }
  }))

it("Redis gets only a hash of an ignored header that the response varies by", () => {
  const { has } = Request.ignoring(["Cookie"])
  const headers = { cookie: "hush", "accept-encoding": "x", accept: "y" }
  const vary = Outcome.variants({ status: 200, headers: { vary: "Cookie, Accept-Encoding, Accept" } }, headers, has)
  assert.deepStrictEqual(vary.map(([name]) => name), ["cookie", "accept-encoding"])
  assert.notInclude(JSON.stringify(vary), "hush")
  const response = { vary } as Outcome.StoredResponse
  assert.isTrue(Outcome.matchesVary(response, headers))
  assert.isFalse(Outcome.matchesVary(response, { ...headers, cookie: "other" }))
  assert.isFalse(Outcome.matchesVary(response, { "accept-encoding": "x" }))
})
