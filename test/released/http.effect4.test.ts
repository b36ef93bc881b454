/** The previous release and this one read and invalidate each other's responses. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import * as PresentHttp from "../../src/HttpFanout.js"
import * as Present from "../../src/index.js"
import { watch } from "../api/http/processes.js"
import { listen } from "../api/http/upstream.js"
import { redisUrl } from "../support/needs.js"
import { untilFollowers } from "../support/processes.js"
import { until } from "../support/until.js"
import { previousFolder, previousIndex } from "./previous.js"

const { Dlock }: typeof Present = await import(previousIndex().href)
const HttpFanout: typeof PresentHttp = await import(new URL("HttpFanout.js", previousFolder()).href)
const libraries = {
  "the previous release": { Dlock, HttpFanout },
  "this release": { Dlock: Present.Dlock, HttpFanout: PresentHttp }
}

const [previous, present] = ["the previous release", "this release"] as const

interface Options {
  readonly keep?: "1 minute"
  readonly key?: () => string
}

/** Responds to a method. No request leaves the process. */
type Origin = (method: string) => Effect.Effect<{ readonly status: number; readonly body?: string }>

const url = "http://localhost/prices?day=1"

/** A process of one release, which reaches the origin through its client or through its middleware. */
const start = (release: keyof typeof libraries, prefix: string, options: Options, origin: Origin) =>
  Effect.gen(function*() {
    const { Dlock, HttpFanout } = libraries[release]
    const ids: Array<string> = []
    const context = yield* Layer.build(Dlock.layerRedis({ url: redisUrl(), prefix }))
    const dlock = watch(yield* Effect.provide(Dlock.Dlock, context), { ids })
    const client = yield* HttpClient.make((request) =>
      Effect.map(
        origin(request.method),
        ({ body, status }) => HttpClientResponse.fromWeb(request, new Response(body, { status }))
      )
    ).pipe(HttpFanout.client({ ...options, identity: "test" }), Effect.provideService(Dlock.Dlock, dlock))
    const handle = Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ method }) => origin(method)).pipe(
      Effect.map(({ body, status }) =>
        body === undefined ? HttpServerResponse.empty({ status }) : HttpServerResponse.text(body, { status })
      ),
      HttpFanout.middleware(options),
      Effect.provideService(Dlock.Dlock, dlock),
      HttpEffect.toWebHandler
    )
    const serve = (init: RequestInit) => Effect.promise(() => handle(new Request(url, init)))
    const through = {
      "a client": (method: "GET" | "PUT") =>
        Effect.flatMap(client.execute(HttpClientRequest.make(method)(url)), ({ text }) => text),
      "the middleware": (method: "GET" | "PUT") =>
        Effect.flatMap(serve({ method }), (response) => Effect.promise(() => response.text()))
    }
    return { dlock, ids, serve, through }
  })

/** Without `keep`, a response lacks the field `stored`. */
const cases = [
  [200, {}, {}],
  [200, {}, { keep: "1 minute" }],
  [200, { authorization: "a" }, { keep: "1 minute" }],
  [403, {}, { keep: "1 minute" }],
  [304, {}, { keep: "1 minute" }]
] as const

for (const [one, other] of [[previous, present], [present, previous]] as const) {
  for (const [status, headers, options] of cases) {
    it.live(`With ${JSON.stringify(options)}, ${other} shares a ${status} that ${one} serves for ${JSON.stringify(headers)}`, () =>
      Effect.gen(function*() {
        const [prefix, gate] = [randomUUID(), yield* Latch.make()]
        let runs = 0
        const origin: Origin = () => Effect.andThen(Effect.sync(() => runs++), Effect.as(gate.await, { status }))
        const leader = yield* start(one, prefix, options, origin)
        const { dlock, serve } = yield* start(other, prefix, options, origin)
        yield* Effect.forkScoped(leader.serve({ headers }))
        yield* until(() => runs === 1)
        const response = yield* Effect.forkScoped(serve({ headers }))
        yield* Effect.andThen(untilFollowers(dlock, leader.ids.find((id) => id.includes(" GET "))!, 1), gate.open)
        assert.strictEqual((yield* Fiber.join(response)).status, status)
        assert.strictEqual(runs, 1)
      }))
  }

  it.live(`${other} reads a redirected response that ${one} has cached`, () =>
    Effect.gen(function*() {
      const prefix = randomUUID()
      const upstream = yield* listen(
        ({ url }, response) =>
          url === "/a" ? response.writeHead(301, { location: "/a/" }).end() : response.end("moved"),
        true
      )
      for (const { Dlock, HttpFanout } of [libraries[one], libraries[other]]) {
        const layer = Layer.provide(
          HttpFanout.layer({ keep: "1 minute" }),
          Dlock.layerRedis({ url: redisUrl(), prefix })
        )
        const text = Effect.flatMap(HttpClient.get(`${upstream.url}/a`), ({ text }) => text)
        assert.strictEqual(yield* Effect.provide(text, layer), "moved")
      }
      assert.lengthOf(upstream.requests, 2)
    }))

  for (const side of ["a client", "the middleware"] as const) {
    for (const [name, byKey] of [["without", {}], ["with", { key: () => "prices" }]] as const) {
      it.live(`Through ${side}, ${other} reads what ${one} has cached, and its write invalidates that, ${name} \`key\``, () =>
        Effect.gen(function*() {
          const [prefix, options] = [randomUUID(), { keep: "1 minute", ...byKey } as const]
          let runs = 0
          const origin: Origin = () => Effect.sync(() => ({ status: 200, body: `run ${++runs}` }))
          const reader = (yield* start(one, prefix, options, origin)).through[side]
          const writer = (yield* start(other, prefix, options, origin)).through[side]
          assert.deepStrictEqual([yield* reader("GET"), yield* reader("GET")], ["run 1", "run 1"])
          assert.strictEqual(yield* writer("GET"), "run 1")
          yield* writer("PUT")
          assert.deepStrictEqual([yield* reader("GET"), yield* reader("GET")], ["run 3", "run 3"])
        }))
    }
  }
}
