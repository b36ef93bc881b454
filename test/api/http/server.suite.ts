/** Which requests to a server share a run of its handler, and what each client gets. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpEffect from "effect/http/HttpEffect"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { until } from "../../support/until.js"
import type { World } from "./processes.js"
import { processes, takePart, watch } from "./processes.js"

type Options = HttpFanout.RunOptions<HttpServerRequest.HttpServerRequest>
type Handler = Effect.Effect<HttpServerResponse.HttpServerResponse, unknown, HttpServerRequest.HttpServerRequest>

/** The same routes in two processes. Each handler is counted, and answers when the gate is open. */
const twoServers = (world: World, answer: Handler, options?: Options) =>
  Effect.gen(function*() {
    const { seen, services } = yield* processes(world, 2)
    const gate = yield* Latch.make()
    const counts = { runs: 0, ends: 0 }
    const app: Handler = Effect.andThen(Effect.sync(() => void counts.runs++), gate.whenOpen(answer)).pipe(
      Effect.ensuring(Effect.sync(() => void counts.ends++))
    )
    const [a, b] = services.map((dlock) => {
      const guarded = HttpFanout.middleware(options)(app).pipe(Effect.provideService(Dlock.Dlock, dlock))
      const handle = HttpEffect.toWebHandler(TestEdition.silent(guarded))
      return (request: Request) => Effect.promise(() => handle(request))
    }) as [(request: Request) => Effect.Effect<Response>, (request: Request) => Effect.Effect<Response>]
    return { a, b, counts, gate, seen }
  })

const text = (body: string) => Effect.succeed(HttpServerResponse.text(body, { headers: { "x-custom": "yes" } }))
const get = (path = "/", init?: RequestInit) => new Request(`http://shop.example${path}`, init)

/** A sample of the headers that identify the caller or select the response. */
const tellingApart = [
  "Authorization",
  "Cookie",
  "Accept",
  "Private-Token",
  "X-Tenant-Id",
  "X-Forwarded-User",
  "X-Auth-Request-Email",
  "X-Forwarded-For",
  "User-Agent",
  "X-Forwarded-Host",
  "Forwarded",
  "Origin"
]

export const serverSuite = (world: World): void => {
  const test = it.live

  describe(`requests share a handler: ${world.name}`, () => {
    test("100 identical requests to two processes run the handler once, and all get the same response", () =>
      Effect.gen(function*() {
        const bytes = Uint8Array.from({ length: 1_000 }, (_, i) => i % 256)
        const answer = HttpServerResponse.uint8Array(bytes, {
          status: 203,
          contentType: "image/png",
          headers: { "x-custom": "yes" }
        })
        const { a, b, counts, gate, seen } = yield* twoServers(world, Effect.succeed(answer))
        const fibers = yield* Effect.forkChild(Effect.all(
          Array.from({ length: 100 }, (_, i) => (i % 2 ? a : b)(get("/report?a=1"))),
          { concurrency: "unbounded" }
        ))
        yield* takePart(seen, 100, 2)
        yield* gate.open
        for (const response of yield* Fiber.join(fibers)) {
          assert.strictEqual(response.status, 203)
          assert.strictEqual(response.headers.get("x-custom"), "yes")
          assert.strictEqual(response.headers.get("content-type"), "image/png")
          assert.deepStrictEqual(new Uint8Array(yield* Effect.promise(() => response.arrayBuffer())), bytes)
        }
        assert.strictEqual(counts.runs, 1)
      }))

    const alone: Record<string, readonly [Request, Request, Options?]> = {
      "another path": [get("/a"), get("/b")],
      "another host": [get("/"), new Request("http://other.example/")],
      "another method": [get("/"), get("/", { method: "HEAD" })],
      ...Object.fromEntries(tellingApart.map((name) => [
        `another ${name}`,
        [get("/", { headers: { [name]: "a" } }), get("/", { headers: { [name]: "b" } })]
      ])),
      "a user whom a proxy names, beside headers that are ignored": [
        get("/", { headers: { "x-auth-request-email": "a", "x-forwarded-for": "a" } }),
        get("/", { headers: { "x-auth-request-email": "b", "x-forwarded-for": "b" } }),
        { ignore: ["X-Forwarded-For"] }
      ],
      "another value of a header in `vary`": [
        get("/", { headers: { accept: "a" } }),
        get("/", { headers: { accept: "b" } }),
        { vary: ["Accept"] }
      ],
      "a session that `vary` does not list": [
        get("/", { headers: { cookie: "a" } }),
        get("/", { headers: { cookie: "a" } }),
        { vary: ["Accept"] }
      ],
      "a method that changes something": [get("/", { method: "POST" }), get("/", { method: "POST" })]
    }
    for (const [name, [one, other, options]] of Object.entries(alone)) {
      test(`Two requests with ${name} do not share a run of the handler`, () =>
        Effect.gen(function*() {
          const { a, b, counts, gate } = yield* twoServers(world, text("x"), options)
          const fiber = yield* Effect.forkChild(Effect.all([a(one), b(other)], { concurrency: 2 }))
          yield* until(() => counts.runs === 2)
          yield* gate.open
          for (const response of yield* Fiber.join(fiber)) assert.strictEqual(response.status, 200)
        }))
    }

    test("Requests share a run if they differ only in their trace and the headers in `ignore`", () =>
      Effect.gen(function*() {
        const { a, b, counts, gate, seen } = yield* twoServers(world, text("x"), { ignore: [/-for$/, "User-Agent"] })
        const from = (who: string) =>
          get("/", {
            headers: {
              authorization: "the same",
              "user-agent": who,
              traceparent: `00-${who}`,
              "x-request-id": who,
              "content-length": "0",
              "x-forwarded-for": who
            }
          })
        const fiber = yield* Effect.forkChild(
          Effect.all([a(from("1")), a(from("2")), b(from("3"))], { concurrency: 3 })
        )
        yield* takePart(seen, 3, 2)
        yield* gate.open
        for (const response of yield* Fiber.join(fiber)) assert.strictEqual(response.status, 200)
        assert.strictEqual(counts.runs, 1)
      }))

    test("Requests share a run if the headers in `vary` are equal, whatever a proxy adds", () =>
      Effect.gen(function*() {
        const { a, b, counts, gate, seen } = yield* twoServers(world, text("x"), { vary: ["Accept"] })
        const from = (client: string) => get("/", { headers: { accept: "a", "x-forwarded-for": client } })
        const fiber = yield* Effect.forkChild(
          Effect.all([a(from("1")), a(from("2")), b(from("3"))], { concurrency: 3 })
        )
        yield* takePart(seen, 3, 2)
        yield* gate.open
        for (const response of yield* Fiber.join(fiber)) assert.strictEqual(response.status, 200)
        assert.strictEqual(counts.runs, 1)
      }))

    const unlike: ReadonlyArray<ReadonlyArray<Options>> = [
      [{ ignore: ["x-a", "X-B"] }, { ignore: ["x-b"] }],
      [{ vary: ["x-a"] }, { vary: ["x-a", "accept"] }]
    ]
    for (const options of unlike) {
      const names = Object.keys(options[0] ?? {}).join()
      test(`Processes with different \`${names}\` options do not share a run`, () =>
        Effect.gen(function*() {
          const { services, seen } = yield* processes(world, 2)
          for (const [i, dlock] of services.entries()) {
            const guarded = Effect.provideService(HttpFanout.middleware(options[i])(text("x")), Dlock.Dlock, dlock)
            const handle = HttpEffect.toWebHandler(guarded)
            for (const headers of [{}, { "x-b": "1" }]) yield* Effect.promise(() => handle(get("/", { headers })))
          }
          assert.deepStrictEqual(seen.ids.map((id) => seen.ids.indexOf(id)), [0, 0, 2, 2])
        }))
    }

    const failing = [
      ["fails", Effect.fail("no")],
      ["dies", Effect.die(new Error("bug"))],
      [
        "fails beside something else",
        Effect.andThen(Effect.all([Effect.fail("no"), Effect.never], { concurrency: 2 }), Effect.never)
      ]
    ] as const
    for (const [name, answer] of failing) {
      test(`A handler that ${name} runs once, and all clients get its 500`, () =>
        Effect.gen(function*() {
          const { a, b, counts, gate, seen } = yield* twoServers(world, answer)
          const fiber = yield* Effect.forkChild(Effect.all([a(get()), a(get()), b(get())], { concurrency: 3 }))
          yield* takePart(seen, 3, 2)
          yield* gate.open
          for (const response of yield* Fiber.join(fiber)) assert.strictEqual(response.status, 500)
          assert.strictEqual(counts.runs, 1)
        }))
    }

    test("A response with a cookie is not shared, so the handler runs for each client", () =>
      Effect.gen(function*() {
        const answer = Effect.flatMap(text("x"), HttpServerResponse.setCookie("session", "secret"))
        const { a, b, counts, gate, seen } = yield* twoServers(world, answer)
        const fiber = yield* Effect.forkChild(Effect.all([a(get()), b(get())], { concurrency: 2 }))
        yield* until(() => seen.joins === 2)
        yield* gate.open
        for (const response of yield* Fiber.join(fiber)) {
          assert.include(response.headers.get("set-cookie") ?? "", "session")
        }
        assert.strictEqual(counts.runs, 2)
      }))

    test("A handler continues when one client disconnects, and is interrupted when the last one does", () =>
      Effect.gen(function*() {
        const { a, counts, gate, seen } = yield* twoServers(world, text("x"))
        const leaves = new AbortController()
        yield* Effect.forkChild(Effect.exit(a(get("/", { signal: leaves.signal }))))
        yield* until(() => counts.runs === 1)
        const stays = yield* Effect.forkChild(a(get()))
        yield* takePart(seen, 2, 1)
        leaves.abort()
        yield* gate.open
        assert.strictEqual((yield* Fiber.join(stays)).status, 200)
        assert.deepStrictEqual(counts, { runs: 1, ends: 1 })
        yield* gate.close
        const last = new AbortController()
        yield* Effect.forkChild(Effect.exit(a(get("/", { signal: last.signal }))))
        yield* until(() => counts.runs === 2)
        last.abort()
        yield* until(() => counts.ends === 2)
      }))
  })
}

/** Tests with a Redis address on which no server listens. */
export const withoutRedis = (): void => {
  describe("without Redis", () => {
    it.live("a handler runs once for the callers of its process, and is not delayed by a Redis that refuses connections", () =>
      Effect.gen(function*() {
        let runs = 0
        const ids: Array<string> = []
        const allArrived = until(() => ids.length % 3 === 0)
        const app = Effect.sync(() => void runs++).pipe(Effect.andThen(allArrived), Effect.andThen(text("x")))
        const guarded = HttpFanout.middleware()(app)
        const dlock = watch(yield* Dlock.Dlock, { ids })
        const handle = HttpEffect.toWebHandler(TestEdition.silent(Effect.provideService(guarded, Dlock.Dlock, dlock)))
        for (const round of [1, 2, 3]) {
          const [took, responses] = yield* Effect.timed(
            Effect.promise(() => Promise.all([handle(get()), handle(get()), handle(get())]))
          )
          assert.deepStrictEqual(responses.map(({ status }) => status), [200, 200, 200])
          assert.strictEqual(runs, round)
          // A call that waited for Redis would take `commandTimeout`, which is 5 seconds.
          assert.isBelow(Duration.toMillis(took), 3_000)
        }
      }).pipe(
        Effect.provide(Dlock.layerRedis({ url: "redis://127.0.0.1:1" })),
        TestEdition.silent
      ))
  })
}
