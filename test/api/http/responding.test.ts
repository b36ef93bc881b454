/** Responses of a guarded app, with the guard around the app and with the guard as the server's middleware. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpMiddleware from "effect/http/HttpMiddleware"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { until } from "../../support/until.js"
import type { Seen, World } from "./processes.js"
import { processes, takePart, worlds } from "./processes.js"

type App<E = never, R = never> = Effect.Effect<
  HttpServerResponse.HttpServerResponse,
  E,
  R | HttpServerRequest.HttpServerRequest
>
type Handler = App<unknown, Scope.Scope>
type Options = HttpFanout.RunOptions<HttpServerRequest.HttpServerRequest>

interface Servers {
  readonly ask: (process: number, id: string, init?: RequestInit) => Effect.Effect<Response>
  readonly counts: { readonly runs: number }
  readonly gate: Latch.Latch
  readonly seen: Seen
}

/** Adds a header when the response is about to be sent. */
const adding = (name: string, valueOf: (request: HttpServerRequest.HttpServerRequest) => string | undefined) =>
  HttpEffect.appendPreResponseHandler((request, response) =>
    Effect.succeed(HttpServerResponse.setHeader(response, name, valueOf(request) ?? ""))
  )

/** Returns each client the id of its own request, even if the handler ran for another client's request. */
const echoing = <E, R>(app: App<E, R>): App<E, R> =>
  Effect.andThen(adding("x-echo", ({ headers }) => headers["x-request-id"]), app)

const modes = {
  "around the app": (app: Handler, guard: <E>(app: App<E, Scope.Scope>) => App<E, Scope.Scope>) =>
    HttpEffect.toWebHandler(echoing(guard(app))),
  "as the server's middleware": (app: Handler, guard: <E>(app: App<E, Scope.Scope>) => App<E, Scope.Scope>) =>
    HttpEffect.toWebHandler(app, <E, R>(responding: App<E, R>) =>
      // SAFETY: the effect that responds to a request needs no other service here.
      echoing(guard(responding as App<E, Scope.Scope>)))
}

const suite = (world: World, mode: keyof typeof modes) => {
  /** The same app in two processes. It answers when the gate is open. */
  const twoServers = (
    answer: (run: number) => Handler,
    options?: Options
  ): Effect.Effect<Servers, never, Scope.Scope> =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(world, 2)
      const gate = yield* Latch.make()
      const counts = { runs: 0 }
      const app = Effect.suspend(() => gate.whenOpen(answer(++counts.runs)))
      const handles = services.map((dlock) =>
        modes[mode](app, (app) =>
          HttpFanout.middleware(options)(app).pipe(Effect.provideService(Dlock.Dlock, dlock), TestEdition.silent))
      )
      const ask = (process: number, id: string, init?: RequestInit) => {
        const request = new Request("http://responding.example/", { headers: { "x-request-id": id }, ...init })
        return Effect.promise(() =>
          handles[process]?.(request) ?? assert.fail("no such process")
        )
      }
      return { ask, counts, gate, seen }
    })

  it.live(`A handler can turn off the access log, for all requests that get its response`, () =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(world, 2)
      const gate = yield* Latch.make()
      const logged: Array<unknown> = []
      let ended = 0
      const app = HttpMiddleware.withLoggerDisabled(Effect.as(gate.await, HttpServerResponse.text("x")))
      for (const dlock of services) {
        const guard = <E>(app: App<E, Scope.Scope>) =>
          HttpMiddleware.logger(HttpFanout.middleware()(app)).pipe(
            Effect.provideService(Dlock.Dlock, dlock),
            TestEdition.loggedTo((line) => logged.push(line)),
            Effect.ensuring(Effect.sync(() => ended++))
          )
        void modes[mode](app, guard)(new Request("http://responding.example/"))
      }
      yield* takePart(seen, 2, 2)
      yield* gate.open
      yield* until(() => ended === 2)
      assert.deepStrictEqual(logged, [])
    }).pipe(Effect.scoped))

  /** Three clients in two processes, in one flight. */
  const together = ({ ask, counts, gate, seen }: Servers) =>
    Effect.gen(function*() {
      const first = yield* Effect.forkChild(ask(0, "a"))
      yield* until(() => counts.runs === 1)
      const others = [yield* Effect.forkChild(ask(0, "b")), yield* Effect.forkChild(ask(1, "c"))]
      yield* takePart(seen, 3, 2)
      yield* gate.open
      return yield* Effect.forEach([first, ...others], Fiber.join)
    })

  const bodies = (responses: ReadonlyArray<Response>) =>
    Effect.forEach(responses, (response) => Effect.promise(() => response.text()))

  describe(`a guard ${mode}: ${world.name}`, () => {
    it.live("Headers that the handler adds are shared, and headers that are added outside the guard are not", () =>
      Effect.gen(function*() {
        const servers = yield* twoServers((run) =>
          adding("x-added", ({ headers }) => `${run} for ${headers["x-request-id"]}`).pipe(
            Effect.as(HttpServerResponse.text("x"))
          )
        )
        const responses = yield* together(servers)
        assert.deepStrictEqual(responses.map(({ headers }) => headers.get("x-added")), Array(3).fill("1 for a"))
        assert.deepStrictEqual(responses.map(({ headers }) => headers.get("x-echo")), ["a", "b", "c"])
        assert.deepStrictEqual(yield* bodies(responses), ["x", "x", "x"])
        assert.strictEqual(servers.counts.runs, 1)
      }))

    it.live("Every client gets the 500 of a handler that fails", () =>
      Effect.gen(function*() {
        const servers = yield* twoServers(() => Effect.fail("no"))
        const responses = yield* together(servers)
        assert.deepStrictEqual(responses.map(({ status }) => status), [500, 500, 500])
        assert.deepStrictEqual(responses.map(({ headers }) => headers.get("x-echo")), ["a", "b", "c"])
        assert.strictEqual(servers.counts.runs, 1)
      }))

    it.live("A client that disconnects does not affect the others, and none of its headers reach them", () =>
      Effect.gen(function*() {
        const servers = yield* twoServers(() => Effect.as(adding("x-added", () => "yes"), HttpServerResponse.text("x")))
        const { ask, counts, gate, seen } = servers
        const leaves = new AbortController()
        const first = yield* Effect.forkChild(ask(0, "a", { signal: leaves.signal }))
        yield* until(() => counts.runs === 1)
        const others = [yield* Effect.forkChild(ask(0, "b")), yield* Effect.forkChild(ask(1, "c"))]
        yield* takePart(seen, 3, 2)
        leaves.abort()
        const left = yield* Fiber.join(first)
        assert.isAtLeast(left.status, 499)
        assert.isNull(left.headers.get("x-added"))
        yield* gate.open
        const responses = yield* Effect.forEach(others, Fiber.join)
        assert.deepStrictEqual(responses.map(({ headers }) => headers.get("x-echo")), ["b", "c"])
        assert.deepStrictEqual(responses.map(({ headers }) => headers.get("x-added")), ["yes", "yes"])
        assert.strictEqual(counts.runs, 1)
      }))

    for (const [name, options] of Object.entries({ "over the cap": { maxBodyBytes: 10 }, "in parts": {} })) {
      it.live(`A stream ${name} arrives in full, and its resources stay open while it is read`, () =>
        Effect.gen(function*() {
          const chunks = Array.from({ length: 20 }, (_, i) => `part ${i} `)
          let opened = 0
          let closed = 0
          const answer = Effect.gen(function*() {
            const own = { isOpen: true }
            yield* Effect.acquireRelease(
              Effect.sync(() => void opened++),
              () =>
                Effect.sync(() => {
                  own.isOpen = false
                  closed++
                })
            )
            const read = (part: string) =>
              Effect.suspend(() => own.isOpen ? Effect.succeed(Buffer.from(part)) : Effect.die(new Error("closed")))
            return HttpServerResponse.stream(Stream.mapEffect(Stream.fromIterable(chunks), read))
          })
          const servers = yield* twoServers(() => answer, options)
          const responses = yield* together(servers)
          assert.deepStrictEqual(yield* bodies(responses), Array(3).fill(chunks.join("")))
          assert.strictEqual(servers.counts.runs, name === "in parts" ? 1 : 3)
          assert.strictEqual(opened, servers.counts.runs)
          yield* until(() => closed === opened)
        }))
    }
  })
}

for (const world of worlds) {
  suite(world, "around the app")
  suite(world, "as the server's middleware")
}
