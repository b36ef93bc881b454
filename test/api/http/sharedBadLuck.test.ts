/** A hung request, a condition and an outage concern only the callers that they must. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { randomUUID } from "node:crypto"
import type { ServerResponse } from "node:http"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { untilFollowers } from "../../support/processes.js"
import { until } from "../../support/until.js"
import { processes, watch, worlds } from "./processes.js"
import { bare, listen } from "./upstream.js"

type ClientOptions = HttpFanout.Options<HttpClientRequest.HttpClientRequest>

const clientOf = (dlock: Dlock.Service, options: ClientOptions = {}, inner = bare) =>
  Effect.provideService(Effect.flatMap(inner, HttpFanout.client({ ...options, identity: "test" })), Dlock.Dlock, dlock)

const textOf = <E>(client: HttpClient.HttpClient.With<E>, url: string, headers: Record<string, string> = {}) =>
  Effect.flatMap(client.get(url, { headers }), (response) => response.text)

const maxRun = 500
const limited = { fanout: { maxRun } }

/** The client chooses the request that hangs, because on a busy machine it is cancelled before it reaches the server. */
const hangsOnce = Effect.gen(function*() {
  const { aborted, requests, url } = yield* listen(({ url }, response) => url === "/" && response.end("fresh"), true)
  const client = yield* bare
  let [sent, isCancelled] = [0, false]
  const hung = Effect.onInterrupt(client.get(`${url}/hung`), () => Effect.sync(() => isCancelled = true))
  const inner = HttpClient.transformResponse(client, (send) => Effect.suspend(() => ++sent === 1 ? hung : send))
  const untilCancelled = until(() => isCancelled && aborted() === Number(requests.includes("GET /hung")))
  return { inner: Effect.succeed(inner), untilCancelled, url }
})

for (const world of worlds) {
  describe.concurrent(`the layer's \`fanout.maxRun\`: ${world.name}`, () => {
    it.live("The callers of a cancelled request send their own", () =>
      Effect.gen(function*() {
        const [{ services }, { inner, untilCancelled, url }] = [yield* processes(world, 2, limited), yield* hangsOnce]
        const calls = services.map((one) => Effect.flatMap(clientOf(one, {}, inner), (client) => textOf(client, url)))
        assert.deepStrictEqual(yield* Effect.all(calls, { concurrency: 2 }), ["fresh", "fresh"])
        yield* untilCancelled
      }).pipe(TestEdition.silent))

    it.live("They fail under `onBackendError: \"fail\"`", () =>
      Effect.gen(function*() {
        const [{ services: [dlock] }, { inner, url }] = [yield* processes(world, 1, limited), yield* hangsOnce]
        const error = yield* Effect.flip(textOf(yield* clientOf(dlock!, { onBackendError: "fail" }, inner), url))
        assert.include(error, { _tag: "FanoutError", reason: "Interrupted" })
      }).pipe(TestEdition.silent))

    it.live("A client's own `maxRun` lets a slow request finish", () =>
      Effect.gen(function*() {
        const { services: [dlock] } = yield* processes(world, 1, limited)
        const upstream = yield* listen((_, response) => response.end("slow"))
        const client = yield* clientOf(dlock!, { maxRun: Infinity, onBackendError: "fail" })
        const text = yield* Effect.forkScoped(textOf(client, upstream.url))
        yield* Effect.andThen(until(() => upstream.requests.length === 1), Effect.delay(upstream.open, 2 * maxRun))
        assert.deepStrictEqual([yield* Fiber.join(text), upstream.requests.length], ["slow", 1])
      }))

    it.live("A middleware's own `maxRun` applies without it", () =>
      Effect.gen(function*() {
        const { services: [dlock] } = yield* processes(world, 1)
        let runs = 0
        const app = Effect.suspend(() => ++runs === 1 ? Effect.never : Effect.succeed(HttpServerResponse.text("fresh")))
        const shared = Effect.provideService(HttpFanout.middleware({ maxRun })(app), Dlock.Dlock, dlock!)
        const request = new Request(`http://${randomUUID()}.example`)
        const response = yield* Effect.promise(() => HttpEffect.toWebHandler(shared)(request))
        assert.strictEqual(yield* Effect.promise(() => response.text()), "fresh")
      }).pipe(TestEdition.silent))

    it.live("A hung handler is cancelled, and runs again for its request", () =>
      Effect.gen(function*() {
        const { services: [dlock] } = yield* processes(world, 1, limited)
        let runs = 0
        const app = Effect.suspend(() => ++runs === 1 ? Effect.never : Effect.succeed(HttpServerResponse.text("fresh")))
        const handle = HttpEffect.toWebHandler(Effect.provideService(HttpFanout.middleware()(app), Dlock.Dlock, dlock!))
        const response = yield* Effect.promise(() => handle(new Request(`http://${randomUUID()}.example`)))
        assert.strictEqual(yield* Effect.promise(() => response.text()), "fresh")
      }).pipe(TestEdition.silent))

    const streams = {
      "an event stream": [{ "content-type": "text/event-stream" }, {}],
      "a body that was handed over after `maxBodyTime`": [{}, { maxBodyTime: 20 }],
      "a body that is still held back": [{}, { maxBodyTime: "1 minute" }]
    } as const

    for (const [name, [headers, options]] of Object.entries(streams)) {
      it.live(`It does not cut off ${name} on a client`, () =>
        Effect.gen(function*() {
          const { services: [dlock] } = yield* processes(world, 1, limited)
          const open: Array<ServerResponse> = []
          const upstream = yield* listen((_, response) => {
            open.push(response.writeHead(200, headers))
            response.write("first, ")
          }, true)
          const response = yield* (yield* clientOf(dlock!, options)).get(upstream.url)
          yield* Effect.sleep(2 * maxRun)
          for (const one of open) one.end("last")
          assert.strictEqual(yield* response.text, "first, last")
        }).pipe(TestEdition.silent))

      it.live(`It does not cut off ${name} on a server`, () =>
        Effect.gen(function*() {
          const { services: [dlock] } = yield* processes(world, 1, limited)
          const gate = yield* Latch.make()
          const parts = Stream.concat(Stream.make("first, "), Stream.fromEffect(Effect.as(gate.await, "last")))
          const app = Effect.succeed(HttpServerResponse.stream(Stream.encodeText(parts), { headers }))
          const shared = Effect.provideService(HttpFanout.middleware(options)(app), Dlock.Dlock, dlock!)
          const request = new Request(`http://${randomUUID()}.example`)
          const response = yield* Effect.promise(() => HttpEffect.toWebHandler(shared)(request))
          yield* Effect.delay(gate.open, 2 * maxRun)
          assert.strictEqual(yield* Effect.promise(() => response.text()), "first, last")
        }).pipe(TestEdition.silent))
    }
  })

  /** Two processes ask concurrently. Returns the status that the second gets, and the number of requests. */
  const pair = (options: ClientOptions, status: number, first: Record<string, string>, second: typeof first) =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(world, 2)
      const upstream = yield* listen(({ headers }, response) =>
        response.writeHead(Object.keys(headers).some((name) => name.startsWith("if-")) ? status : 200).end()
      )
      const [a, b] = yield* Effect.forEach(services, (dlock) => clientOf(dlock, options))
      yield* Effect.forkScoped(a!.get(upstream.url, { headers: first }))
      yield* until(() => upstream.requests.length === 1)
      const follower = yield* Effect.forkScoped(b!.get(upstream.url, { headers: second }))
      yield* Effect.andThen(untilFollowers(services[0]!, seen.ids[0]!, 1), upstream.open)
      return [(yield* Fiber.join(follower)).status, upstream.requests.length]
    })

  describe.concurrent(`conditional requests: ${world.name}`, () => {
    const conditions = [["if-none-match", 304], ["if-modified-since", 304], ["if-match", 412], [
      "if-unmodified-since",
      412
    ]] as const
    for (const [name, status] of conditions) {
      for (
        const [how, options] of Object.entries(
          { key: { key: ({ url }) => url }, ignore: { ignore: [name] } } satisfies Record<string, ClientOptions>
        )
      ) {
        it.live(`With \`${how}\`, a ${status} is shared only among callers with the same \`${name}\``, () =>
          Effect.gen(function*() {
            assert.deepStrictEqual(yield* pair(options, status, { [name]: "1" }, {}), [200, 2])
            assert.deepStrictEqual(yield* pair(options, status, { [name]: "1" }, { [name]: "2" }), [status, 2])
            assert.deepStrictEqual(yield* pair(options, status, { [name]: "1" }, { [name]: "1" }), [status, 1])
          }))
      }
    }
  })

  it.live(`With \`keep\`, a read after a write does not get an earlier request's error: ${world.name}`, () =>
    Effect.gen(function*() {
      const { seen, services: [a, b] } = yield* processes(world, 2)
      const gate = yield* Latch.make()
      let status = 403
      const upstream = yield* listen(({ method }, response) => {
        if (method === "PUT") status = 200
        response.statusCode = status
        Effect.runFork(Effect.map(method === "PUT" ? Effect.void : gate.await, () => response.end("allowed")))
      }, true)
      const strict = (dlock: Dlock.Service) =>
        clientOf(dlock, { keep: "1 minute" }, Effect.map(bare, HttpClient.filterStatusOk))
      const [first, second] = [yield* strict(a!), yield* strict(b!)]
      yield* Effect.forkScoped(Effect.ignore(first.get(upstream.url)))
      yield* until(() => upstream.requests.length === 1)
      yield* second.put(upstream.url)
      const read = yield* Effect.forkScoped(textOf(second, upstream.url))
      yield* Effect.andThen(untilFollowers(a!, seen.ids.find((id) => id.includes(" GET "))!, 1), gate.open)
      assert.strictEqual(yield* Fiber.join(read), "allowed")
    }))
}

const outages = [
  ["With `keep`, callers still share a request within their process while Redis is down", {}, ""],
  ["With `key`, a caller with another URL does not ask Redis again while it is down", { key: () => "k" }, "/b"]
] as const

for (const [title, options, path] of outages) {
  it.live(title, () =>
    Effect.gen(function*() {
      const seen = { ids: [] }
      const upstream = yield* listen((_, response) => response.end("shared"))
      const client = yield* clientOf(watch(yield* Dlock.Dlock, seen), { keep: "1 minute", ...options })
      const ask = (url: string) => Effect.forkScoped(textOf(client, url, { authorization: "a" }))
      const first = yield* ask(upstream.url)
      yield* until(() => upstream.requests.length === 1)
      const second = yield* ask(upstream.url + path)
      // Each caller asks for the generation and the response, concurrently.
      yield* until(() => seen.ids.length === 4)
      yield* upstream.open
      assert.deepStrictEqual([yield* Fiber.join(first), yield* Fiber.join(second)], ["shared", "shared"])
      assert.deepStrictEqual([upstream.requests.length, seen.ids.length], [1, 4])
    }).pipe(Effect.provide(Dlock.layerRedis({ url: "redis://127.0.0.1:1" })), TestEdition.silent))
}

it.live("While Redis is down, callers that joined a cacheable response share a second request", () =>
  Effect.gen(function*() {
    const seen = { ids: [] }
    const upstream = yield* listen((_, response) => response.writeHead(200, { "cache-control": "max-age=60" }).end())
    const client = yield* clientOf(watch(yield* Dlock.Dlock, seen), { keep: "1 minute" })
    const ask = Effect.forkScoped(client.get(upstream.url))
    const first = yield* ask
    yield* until(() => upstream.requests.length === 1)
    const others = [yield* ask, yield* ask]
    yield* until(() => seen.ids.length === 6)
    yield* Effect.andThen(upstream.open, Effect.forEach([first, ...others], Fiber.join))
    assert.lengthOf(upstream.requests, 2)
  }).pipe(Effect.provide(Dlock.layerRedis({ url: "redis://127.0.0.1:1" })), TestEdition.silent))
