/** Who sends a request counts: its credentials, its `identity`, its host and its address. None of that is readable. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Cookies from "effect/http/Cookies"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Ref from "effect/Ref"
import * as Scope from "effect/Scope"
import { syncBuiltinESMExports } from "node:module"
import os from "node:os"
import { vi } from "vitest"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import type * as Loopback from "../../../src/internal/http/loopback.js"
import { until } from "../../support/until.js"
import { processes, takePart, worlds } from "./processes.js"
import { listen } from "./upstream.js"

type Options = HttpFanout.RunOptions<HttpClientRequest.HttpClientRequest>

const oneProcess = Effect.map(processes(worlds[0]!, 1), ({ seen, services }) => ({ seen, dlock: services[0]! }))

const textOf = <E>(response: Effect.Effect<HttpClientResponse.HttpClientResponse, E>) =>
  Effect.flatMap(response, ({ text }) => text)

/** No request leaves the process. */
const answering = (body: string) =>
  HttpClient.make((request) => Effect.succeed(HttpClientResponse.fromWeb(request, new Response(body))))

const defectOf = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.exit(effect), (exit) => Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "none")

describe("`HttpFanout.layer`", () => {
  const clientOf = (dlock: Dlock.Service, below: Layer.Layer<never> = Layer.empty, options?: Options) =>
    HttpFanout.layer(options).pipe(
      Layer.provide(below),
      Layer.provide(Layer.succeed(Dlock.Dlock, dlock)),
      Layer.build,
      Effect.map(Context.get(HttpClient.HttpClient))
    )

  const initOf = (user: string) => ({ headers: { cookie: `user=${user}` } })
  const fetchOf = (user: string): typeof fetch => (url, init) => fetch(url, { ...init, ...initOf(user) })

  /** Each returns the request of a user. */
  const ways = {
    "`withCookiesRef`": (dlock, user, url) =>
      Effect.gen(function*() {
        const login = yield* listen((_, response) => void response.setHeader("set-cookie", `user=${user}`).end(), true)
        // SAFETY: a jar is a list on Effect 4, and `Cookies` on Effect 3. This is an empty one of both.
        const jar = yield* Ref.make(Object.assign([], Cookies.empty))
        const client = HttpClient.withCookiesRef(yield* clientOf(dlock), jar as never)
        yield* client.post(login.url)
        return client.get(url)
      }),
    "the layer's `RequestInit`": (dlock, user, url) =>
      Effect.map(
        clientOf(dlock, Layer.succeed(FetchHttpClient.RequestInit, initOf(user))),
        (client) => client.get(url)
      ),
    "a call's `RequestInit`, which replaces the layer's": (dlock, user, url) =>
      Effect.map(
        clientOf(dlock, Layer.succeed(FetchHttpClient.RequestInit, initOf("nobody"))),
        (client) => Effect.provideService(client.get(url), FetchHttpClient.RequestInit, initOf(user))
      ),
    "the layer's `Fetch`": (dlock, user, url) =>
      Effect.map(clientOf(dlock, Layer.succeed(FetchHttpClient.Fetch, fetchOf(user))), (client) => client.get(url)),
    "a call's `Fetch`": (dlock, user, url) =>
      Effect.map(
        clientOf(dlock),
        (client) => Effect.provideService(client.get(url), FetchHttpClient.Fetch, fetchOf(user))
      )
  } satisfies Record<string, (dlock: Dlock.Service, user: string, url: string) => unknown>

  for (const [name, way] of Object.entries(ways)) {
    it.live(`Users whose credentials come from ${name} get their own responses`, () =>
      Effect.gen(function*() {
        const { dlock, seen } = yield* oneProcess
        const upstream = yield* listen((request, response) => void response.end(request.headers.cookie))
        const ann = yield* Effect.forkChild(textOf(yield* way(dlock, "ann", upstream.url)))
        const bob = yield* Effect.forkChild(textOf(yield* way(dlock, "bob", upstream.url)))
        yield* until(() => upstream.requests.length === 2 || upstream.requests.length + seen.ids.length === 3)
        yield* upstream.open
        assert.deepStrictEqual([yield* Fiber.join(ann), yield* Fiber.join(bob)], ["user=ann", "user=bob"])
      }))
  }

  it.live("Two processes with the same credentials share a response", () =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(worlds[0]!, 2)
      const upstream = yield* listen((request, response) => void response.end(request.headers.cookie))
      const fibers = yield* Effect.forEach(services, (dlock) =>
        Effect.flatMap(ways["the layer's `RequestInit`"](dlock, "ann", upstream.url), (request) =>
          Effect.forkChild(textOf(request))))
      yield* Effect.andThen(takePart(seen, 2, 2), upstream.open)
      assert.deepStrictEqual(yield* Effect.forEach(fibers, Fiber.join), ["user=ann", "user=ann"])
      assert.lengthOf(upstream.requests, 1)
    }))

  it.live("It does not take the credentials of another `FetchHttpClient.layer` in the program", () =>
    Effect.gen(function*() {
      const { dlock } = yield* oneProcess
      const { url } = yield* listen((request, response) => void response.end(request.headers.cookie ?? "none"), true)
      const other = Layer.provide(FetchHttpClient.layer, Layer.succeed(FetchHttpClient.RequestInit, initOf("ann")))
      const client = yield* clientOf(dlock, Layer.provide(Layer.empty, other))
      assert.strictEqual(yield* textOf(client.get(url)), "none")
    }))

  it.live("A long body does not depend on the layer's scope", () =>
    Effect.gen(function*() {
      const { dlock } = yield* oneProcess
      let end = () => {}
      const { url } = yield* listen((_, response) => {
        response.write("1".repeat(2_000))
        end = () => void response.end("2")
      }, true)
      const scope = yield* Scope.make()
      const client = yield* Scope.provide(clientOf(dlock, Layer.empty, { maxBodyBytes: 1_000 }), scope)
      // This caller has no scope.
      const response = yield* Effect.promise(() => Effect.runPromise(client.get(url)))
      yield* Scope.close(scope, Exit.void)
      end()
      assert.lengthOf(yield* response.text, 2_001)
    }))

  it.live("It rejects `onBackendError: \"fail\"`, whose errors an `HttpClient` cannot have", () =>
    Effect.gen(function*() {
      const { dlock } = yield* oneProcess
      const options = { onBackendError: "fail" } as never
      assert.include(yield* defectOf(clientOf(dlock, Layer.empty, options)), "`onBackendError` must be \"run\"")
    }))
})

describe("`HttpFanout.client`", () => {
  const url = "https://hush.invalid/bot-hush/me?api_key=hush"
  const keep = "1 minute"

  /** Returns the user whose response this user gets. */
  const ask = (user: string, options: Parameters<typeof HttpFanout.client>[0], to = url) =>
    Effect.flatMap(HttpFanout.client(options)(answering(user)), (client) => textOf(client.get(to)))

  it.effect("It needs an `identity` or a `key`, and says what to do", () =>
    Effect.gen(function*() {
      for (const options of [undefined, {}, { keep }]) {
        assert.match(yield* defectOf(ask("ann", options as never)), /TypeError.*`HttpFanout.layer`.*`identity`/)
      }
      for (const identity of ["", 1, null]) {
        assert.match(yield* defectOf(ask("ann", { identity } as never)), /TypeError.*`identity` must be a string/)
      }
    }).pipe(Effect.provide(Dlock.layerMemory)))

  for (const [name, byKey] of [["Without", {}], ["With", { key: () => "hush" }]] as const) {
    it.effect(`${name} \`key\`, only clients with the same \`identity\` share a response`, () =>
      Effect.gen(function*() {
        assert.strictEqual(yield* ask("ann", { ...byKey, keep, identity: "ann" }), "ann")
        assert.strictEqual(yield* ask("bob", { ...byKey, keep, identity: "bob" }), "bob")
        assert.strictEqual(yield* ask("ann again", { ...byKey, keep, identity: "ann" }), "ann")
      }).pipe(Effect.provide(Dlock.layerMemory)))

    it.live(`${name} \`key\`, no id shows the url, the key or the identity, and hashing needs no thread`, () =>
      Effect.gen(function*() {
        const digest = yield* Effect.acquireRelease(
          Effect.sync(() => vi.spyOn(crypto.subtle, "digest")),
          (spy) => Effect.sync(() => spy.mockRestore())
        )
        const { dlock, seen } = yield* oneProcess
        const client = yield* HttpFanout.client({ ...byKey, keep, identity: "hush" })(answering("x")).pipe(
          Effect.provideService(Dlock.Dlock, dlock)
        )
        yield* Effect.all([client.get(url), client.put(url), client.get(`${url}&page=2`)])
        assert.isAtLeast(seen.ids.length, 5)
        assert.notInclude(seen.ids.join(), "hush")
        assert.lengthOf(digest.mock.calls, 0)
      }))
  }

  it.effect("Without `identity`, a request whose `key` is undefined is not shared", () =>
    Effect.gen(function*() {
      const key = ({ headers }: HttpClientRequest.HttpClientRequest) => headers["x-user"]!
      assert.deepStrictEqual([yield* ask("ann", { keep, key }), yield* ask("bob", { keep, key })], ["ann", "bob"])
    }).pipe(Effect.provide(Dlock.layerMemory)))

  const onHost = <A, E, R>(name: string, effect: Effect.Effect<A, E, R>) =>
    Effect.acquireUseRelease(
      Effect.sync(() => vi.spyOn(os, "hostname").mockReturnValue(name)),
      () => Effect.andThen(Effect.sync(syncBuiltinESMExports), effect),
      (spy) => Effect.andThen(Effect.sync(() => spy.mockRestore()), Effect.sync(syncBuiltinESMExports))
    )

  const local = ["localhost", "App.localhost.", "127.0.0.2", "127.1", "0.0.0.0", "169.254.7.7", "[::1]", "[fe80::1]"]
  const remote = ["localhost.invalid", "notlocalhost", "127.0.0.1.invalid", "192.0.2.127", "[2001:db8::1]"]

  for (const host of [...local, "[::ffff:127.0.0.1]", ...remote]) {
    const isRemote = remote.includes(host)
    it.effect(`A request to ${host} is shared ${isRemote ? "across hosts" : "only on its own host"}`, () =>
      Effect.gen(function*() {
        for (const byKey of [{}, { key: () => "sidecar" }]) {
          const from = (name: string, user: string) =>
            onHost(name, ask(user, { ...byKey, keep, identity: "app" }, `http://${host}:3500/`))
          const got = [yield* from("a", "first"), yield* from("a", "second"), yield* from("b", "third")]
          assert.deepStrictEqual(got, ["first", "first", isRemote ? "first" : "third"])
        }
      }).pipe(Effect.provide(Dlock.layerMemory)))
  }

  it.live("Hosts that are all called `localhost` are told apart", () =>
    Effect.gen(function*() {
      // Each copy of the module stands for a process.
      const hosts = yield* Effect.forEach(["a", "b"], (copy) => {
        const path = `${new URL("../../../src/internal/http/loopback.ts", import.meta.url).href}?${copy}`
        return Effect.flatMap(
          Effect.promise((): Promise<typeof Loopback> => import(path)),
          ({ hostFor }) => onHost("localhost", Effect.sync(() => hostFor(new URL("http://localhost:3500/"))))
        )
      })
      assert.notStrictEqual(hosts[0], hosts[1])
    }))
})

describe("`HttpFanout.middleware`", () => {
  const cases = [
    ["do not share a response", {}, 2],
    ["do not share one if `vary` has `X-Forwarded-For`", { vary: ["X-Forwarded-For"] }, 2],
    ["share one if `ignore` has `X-Forwarded-For`", { ignore: ["X-Forwarded-For"] }, 1],
    ["share one if `vary` lacks `X-Forwarded-For`", { vary: ["Accept"] }, 1]
  ] as const

  for (const [title, options, expected] of cases) {
    it.effect(`Clients with different addresses ${title}`, () =>
      Effect.gen(function*() {
        let runs = 0
        const app = HttpFanout.middleware({ ...options, keep: "1 minute" })(
          Effect.sync(() => HttpServerResponse.text(String(++runs)))
        )
        for (const address of ["192.0.2.1", "192.0.2.2", "192.0.2.1"]) {
          // A client can claim any address in this header.
          const web = new Request("http://shop.example/", { headers: { "x-forwarded-for": "192.0.2.1" } })
          const request = Object.create(HttpServerRequest.fromWeb(web), {
            remoteAddress: { value: Option.some(address) }
          })
          yield* Effect.scoped(Effect.provideService(app, HttpServerRequest.HttpServerRequest, request))
        }
        assert.strictEqual(runs, expected)
      }).pipe(Effect.provide(Dlock.layerMemory)))
  }
})
