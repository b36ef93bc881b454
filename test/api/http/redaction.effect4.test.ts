/** What Effect hides from the access log and from spans stays hidden for every request that shares a response. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpMiddleware from "effect/http/HttpMiddleware"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServer from "effect/http/HttpServer"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { until } from "../../support/until.js"
import { processes, takePart, worlds } from "./processes.js"

const Api = HttpApi.make("api").add(
  HttpApiGroup.make("all").add(
    HttpApiEndpoint.get("rates", "/rates", { success: Schema.String })
      .annotate(HttpApi.RedactedNames, { query: [/^pass/] })
  )
)

const RequestState = Context.Service<object>("effect/http/HttpEffect/CurrentRequestState")

for (const world of worlds) {
  /** Two processes whose handlers wait for `gate`, and all that they log and trace. */
  const serve = (options: { readonly keep?: "1 minute" } = {}) =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(world, 2)
      const gate = yield* Latch.make()
      const out = { runs: 0, logs: Array<unknown>(), spans: Array<unknown>(), urls: Array<unknown>(), warnings: 0 }
      const work = Effect.andThen(Effect.sync(() => out.runs++), gate.await)
      const ok = Effect.as(work, HttpServerResponse.text("ok"))
      const future = Effect.map(Effect.serviceOption(RequestState), (state) => {
        if (state._tag === "Some") Object.assign(state.value, { redactedCookies: [] })
      })
      const routes = Layer.mergeAll(
        HttpApiBuilder.layer(Api).pipe(
          Layer.provide(HttpApiBuilder.group(Api, "all", (all) => all.handle("rates", () => Effect.as(work, "ok"))))
        ),
        HttpRouter.add("GET", "/reset/:token", ok, { redactedParams: ["token"] }),
        HttpRouter.add("GET", "/health", HttpMiddleware.withLoggerDisabled(ok)),
        HttpRouter.add("GET", "/future", Effect.andThen(future, ok))
      ).pipe(Layer.provide(HttpServer.layerServices))
      const app = HttpFanout.middleware(options)(yield* HttpRouter.toHttpEffect(routes))
      const context = yield* Effect.context<never>().pipe(
        TestEdition.loggedTo(({ annotations, level }) =>
          level === "WARN" ? out.warnings++ : out.logs.push(annotations["http.url"])
        ),
        TestEdition.traced(({ attributes }) => {
          out.spans.push([...attributes])
          if (attributes.has("url.full")) out.urls.push(attributes.get("url.full"))
        })
      )
      const handlers = services.map((dlock) =>
        HttpEffect.toWebHandlerWith<Dlock.Dlock, Effect.Services<typeof app>>(Context.add(context, Dlock.Dlock, dlock))(
          app,
          HttpMiddleware.logger
        )
      )
      const ask = (path: string, signal: AbortSignal | null = null) =>
        handlers.map((handle) => handle(new Request(`http://localhost${path}`, { signal })))
      const ended = (count: number) => until(() => out.urls.length === count)
      return { ask, ended, gate, out, seen }
    })

  const shown = {
    "/reset/SECRET": ["/reset/REDACTED", ["/reset/REDACTED", "/reset/REDACTED"]],
    "/rates?a=1&password=SECRET": ["/rates?a=1&password=REDACTED", ["/rates", "/rates"]],
    "/health": ["/health", []]
  } as const

  for (const [path, [url, logs]] of Object.entries(shown)) {
    it.live(`The leader and its follower show only ${url}: ${world.name}`, () =>
      Effect.gen(function*() {
        const { ask, ended, gate, out, seen } = yield* serve()
        ask(path)
        yield* takePart(seen, 2, 2)
        yield* gate.open
        yield* ended(2)
        assert.strictEqual(out.runs, 1)
        assert.deepStrictEqual(out.logs, [...logs])
        assert.deepStrictEqual(out.urls, Array(2).fill(`http://localhost${url}`))
        assert.notInclude(JSON.stringify([out, seen.ids]), "SECRET")
      }))
  }

  it.live(`A request that gets a cached response is redacted too: ${world.name}`, () =>
    Effect.gen(function*() {
      const { ask, ended, gate, out } = yield* serve({ keep: "1 minute" })
      yield* gate.open
      for (const count of [2, 4]) {
        ask("/reset/SECRET")
        yield* ended(count)
      }
      assert.strictEqual(out.runs, 1)
      assert.deepStrictEqual(out.logs, Array(4).fill("/reset/REDACTED"))
    }))

  it.live(`A request that is aborted while it waits shows no part of its url: ${world.name}`, () =>
    Effect.gen(function*() {
      const { ask, ended, out, seen } = yield* serve()
      const controller = new AbortController()
      ask("/reset/SECRET", controller.signal)
      yield* takePart(seen, 2, 2)
      yield* until(() => out.runs === 1)
      controller.abort()
      yield* ended(2)
      assert.notInclude(JSON.stringify(out), "SECRET")
    }))

  it.live(`A response is not shared if its handler has changed the request in an unknown way: ${world.name}`, () =>
    Effect.gen(function*() {
      const { ask, ended, gate, out, seen } = yield* serve()
      ask("/future")
      yield* takePart(seen, 2, 2)
      yield* gate.open
      yield* ended(2)
      assert.strictEqual(out.runs, 2)
      assert.strictEqual(out.warnings, world === worlds[0] ? 1 : 0)
    }))
}
