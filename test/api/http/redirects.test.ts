/** A redirect can be meant for one caller, although the response at its end says nothing of that. */
import { describeError } from "#http-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { untilFollowers } from "../../support/processes.js"
import { until } from "../../support/until.js"
import { processes, worlds } from "./processes.js"
import { bare, listen } from "./upstream.js"

type Options = HttpFanout.RunOptions<HttpClientRequest.HttpClientRequest>

const clientOf = (dlock: Dlock.Service, options: Options, inner = bare) =>
  Effect.provideService(Effect.flatMap(inner, HttpFanout.client({ ...options, identity: "test" })), Dlock.Dlock, dlock)

/** Redirects `path`, and counts each redirect. Any other response has its own path as its body. */
const redirecting = (path: string, locationOf: (count: number) => string, status = 200) => {
  let count = 0
  return listen(({ url }, response) =>
    url === path
      ? response.writeHead(302, { location: locationOf(++count) }).end()
      : response.writeHead(status, { "cache-control": "max-age=60" }).end(url)
  )
}

const sendingWith = (fetch: typeof globalThis.fetch) =>
  Effect.map(bare, HttpClient.transformResponse(Effect.provideService(FetchHttpClient.Fetch, fetch)))

/** Sends each request to another url, as a gateway's client does. */
const rewriting = sendingWith((url, init) => fetch(`${String(url)}?key=1`, init))

const following = Effect.map(
  sendingWith((url, init) => fetch(url, { ...init, redirect: "manual" })),
  HttpClient.followRedirects()
)

/** A response has no `url` on Effect 3. */
const assertUrl = (response: HttpClientResponse.HttpClientResponse, expected: string): void =>
  assert.strictEqual(Reflect.get(response, "url") ?? expected, expected)

for (const world of worlds) {
  /** A second process joins the request of the first. */
  const together = (upstream: Effect.Success<ReturnType<typeof listen>>, path: string, inner = bare) =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(world, 2)
      const ask = (dlock: Dlock.Service) =>
        Effect.flatMap(clientOf(dlock, {}, inner), (client) => client.get(upstream.url + path)).pipe(
          Effect.catch((error) => {
            const info = describeError(error)
            return info._tag === "ResponseError" ? Effect.succeed(info.response) : Effect.fail(error)
          }),
          Effect.forkScoped
        )
      const first = yield* ask(services[0]!)
      yield* until(() => upstream.requests.length === 1)
      const second = yield* ask(services[1]!)
      yield* Effect.andThen(untilFollowers(services[0]!, seen.ids[0]!, 1), upstream.open)
      const responses = yield* Effect.forEach([first, second], Fiber.join)
      return { responses, texts: yield* Effect.forEach(responses, ({ text }) => text) }
    })

  describe.concurrent(`redirects: ${world.name}`, () => {
    const clients = [
      ["`fetch`", bare, 200],
      ["`followRedirects`", following, 200],
      ["a client that fails for its status", Effect.map(bare, HttpClient.filterStatusOk), 404]
    ] as const

    for (const [name, inner, status] of clients) {
      for (const [part, prefix] of [["path", "/carts/"], ["query", "/cart?id="]]) {
        it.live(`Through ${name}, each caller follows its own redirect to another ${part}`, () =>
          Effect.gen(function*() {
            const upstream = yield* redirecting("/cart", (count) => `${prefix}${count}`, status)
            const { responses, texts } = yield* together(upstream, "/cart", inner)
            assert.deepStrictEqual(texts, [`${prefix}1`, `${prefix}2`])
            responses.forEach((response, i) => assertUrl(response, upstream.url + texts[i]))
          }))
      }

      for (const [from, to] of [["/a?b=1", "/a/?b=1"], ["/a/", "/a"]] as const) {
        it.live(`Through ${name}, callers share a redirect from ${from} to ${to}, and get the final url`, () =>
          Effect.gen(function*() {
            const upstream = yield* redirecting(from, () => to, status)
            const { responses, texts } = yield* together(upstream, from, inner)
            assert.deepStrictEqual([texts, upstream.requests.length], [[to, to], 2])
            for (const response of responses) assertUrl(response, upstream.url + to)
          }))
      }
    }

    it.live("Callers share a redirect to another origin, and get the final url", () =>
      Effect.gen(function*() {
        const target = yield* listen((_, response) => response.end("moved"), true)
        const { responses, texts } = yield* together(yield* redirecting("/a", () => `${target.url}/a`), "/a")
        assert.deepStrictEqual([texts, target.requests.length], [["moved", "moved"], 1])
        for (const response of responses) assertUrl(response, `${target.url}/a`)
      }))

    it.live("A `fetch` that changes the url has not been redirected", () =>
      Effect.gen(function*() {
        const upstream = yield* listen((_, response) => response.end())
        yield* together(upstream, "/rates", rewriting)
        assert.deepStrictEqual(upstream.requests, ["GET /rates?key=1"])
      }))

    it.live("A `fetch` that changes the url shares no redirect to another path", () =>
      Effect.gen(function*() {
        const upstream = yield* redirecting("/cart?key=1", (count) => `/carts/${count}`)
        assert.deepStrictEqual((yield* together(upstream, "/cart", rewriting)).texts, ["/carts/1", "/carts/2"])
      }))

    /** One client asks twice, one call after the other. */
    const inTurn = (options: Options, locationOf: (count: number) => string) =>
      Effect.gen(function*() {
        const [{ services: [dlock] }, upstream] = [yield* processes(world, 1), yield* redirecting("/a", locationOf)]
        const client = yield* Effect.andThen(upstream.open, clientOf(dlock!, options))
        const responses = yield* Effect.forEach([1, 2], () => client.get(`${upstream.url}/a`))
        return { responses, texts: yield* Effect.forEach(responses, ({ text }) => text), upstream }
      })

    it.live("`keep` does not cache a redirect to another path", () =>
      Effect.gen(function*() {
        const { texts } = yield* inTurn({ keep: "1 minute" }, (count) => `/releases/${count}`)
        assert.deepStrictEqual(texts, ["/releases/1", "/releases/2"])
      }))

    it.live("A cached response has the final url", () =>
      Effect.gen(function*() {
        const { responses, upstream } = yield* inTurn({ keep: "1 minute" }, () => "/a/")
        assert.lengthOf(upstream.requests, 2)
        for (const response of responses) assertUrl(response, `${upstream.url}/a/`)
      }))

    it.live("A response that turns out to be too long has the final url", () =>
      Effect.gen(function*() {
        const { responses, upstream } = yield* inTurn({ maxBodyBytes: 1 }, () => "/a/")
        assert.lengthOf(upstream.requests, 4)
        for (const response of responses) assertUrl(response, `${upstream.url}/a/`)
      }))
  })
}
