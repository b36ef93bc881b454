/** What `keep` stores, when it is served, and what invalidates it. `test/internal/http` has the table. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { untilFollowers } from "../../support/processes.js"
import { until } from "../../support/until.js"
import type { Seen, World } from "./processes.js"
import { processes, worlds } from "./processes.js"
import { bare, listen } from "./upstream.js"

type Headers = Readonly<Record<string, string>>

/** A request to one of two processes. The path defaults to "/". */
interface Asked {
  readonly process?: 0 | 1
  readonly method?: "GET" | "OPTIONS" | "PUT" | "POST" | "DELETE" | "PATCH"
  readonly path?: string
  readonly headers?: Headers
}

interface Answer {
  readonly status: number
  readonly headers: Headers
  /** The number of the handler run, or of the upstream request, that produced the response. */
  readonly run: number
}

interface Site {
  readonly ask: (asked?: Asked) => Effect.Effect<Answer>
  readonly runs: () => number
  /** Waits until the other process follows the first request. */
  readonly followed: Effect.Effect<void>
  /** How often a request has asked for a shared response. */
  readonly joins: () => number
}

type Options = Pick<HttpFanout.Options<never>, "ignore" | "vary" | "keep"> & { readonly key?: (url: string) => string }

/** The response of the site to each method. */
type Says = (method: string) => {
  readonly status?: number
  readonly headers?: Headers
  /** The response is created at once, and sent after this effect ends. */
  readonly sent?: Effect.Effect<void>
}

const withKey = <Request>({ key, ...options }: Options, urlOf: (request: Request) => string) => ({
  keep: "1 minute" as const,
  ...options,
  ...key === undefined ? {} : { key: (request: Request) => key(urlOf(request)) }
})

const followed = ([dlock]: ReadonlyArray<Dlock.Service>, { ids }: Seen) =>
  Effect.suspend(() => untilFollowers(dlock!, ids.find((id) => id.includes(" GET "))!, 1))

const joins = ({ ids }: Seen) => () => ids.filter((id) => id.includes(" GET ")).length

/** Two servers with the same handler. */
const servers = (world: World, says: Says, options: Options = {}) =>
  Effect.gen(function*() {
    const { seen, services } = yield* processes(world, 2)
    let runs = 0
    const host = `http://${randomUUID()}.example`
    const app = Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ method }) => {
      const { headers = {}, sent = Effect.void, status = 200 } = says(method)
      return Effect.as(sent, HttpServerResponse.text(String(++runs), { status, headers }))
    })
    const handlers = services.map((dlock) =>
      HttpEffect.toWebHandler(
        app.pipe(
          HttpFanout.middleware(
            withKey(options, ({ originalUrl }: HttpServerRequest.HttpServerRequest) => originalUrl)
          ),
          Effect.provideService(Dlock.Dlock, dlock),
          TestEdition.silent
        )
      )
    )
    const site: Site = {
      ask: ({ headers = {}, method = "GET", path = "/", process = 0 } = {}) =>
        Effect.promise(async () => {
          const response = await handlers[process]!(new Request(host + path, { method, headers }))
          const { status } = response
          return { status, headers: Object.fromEntries(response.headers), run: Number(await response.text()) }
        }),
      runs: () => runs,
      followed: followed(services, seen),
      joins: joins(seen)
    }
    return site
  })

/** Two clients of the same upstream. */
const clients = (world: World, says: Says, options: Options = {}) =>
  Effect.gen(function*() {
    const { seen, services } = yield* processes(world, 2)
    let runs = 0
    const upstream = yield* listen((request, response) => {
      const { headers = {}, sent = Effect.void, status = 200 } = says(request.method ?? "")
      const text = String(++runs)
      Effect.runFork(Effect.andThen(sent, Effect.sync(() => response.writeHead(status, headers).end(text))))
    }, true)
    const plain = yield* bare
    const shared = HttpFanout.client({
      ...withKey(options, ({ url }: HttpClientRequest.HttpClientRequest) => url),
      identity: "test"
    })(plain)
    const guarded = yield* Effect.forEach(services, (dlock) => Effect.provideService(shared, Dlock.Dlock, dlock))
    const site: Site = {
      ask: ({ headers = {}, method = "GET", path = "/", process = 0 } = {}) =>
        guarded[process]!.execute(HttpClientRequest.make(method)(upstream.url + path, { headers })).pipe(
          Effect.flatMap((response) =>
            Effect.map(response.text, (text) => ({
              status: response.status,
              headers: { ...response.headers },
              run: Number(text)
            }))
          ),
          Effect.orDie
        ),
      runs: () => runs,
      followed: followed(services, seen),
      joins: joins(seen)
    }
    return site
  })

type Start = (
  world: World,
  says: Says,
  options?: Options
) => Effect.Effect<Site, never, Scope.Scope>

const sides: Readonly<Record<string, Start>> = { "the middleware": servers, "the client": clients }

const control = (value: string): Headers => ({ "cache-control": value })

/** The response headers, the request headers, and whether the second of two requests gets the first response. */
const rows: ReadonlyArray<readonly [name: string, response: Headers, request: Headers, isStored: boolean]> = [
  ["that does not say how long it is fresh", {}, {}, true],
  ["that is fresh", control("max-age=60"), {}, true],
  ["that is stale", { ...control("max-age=60"), age: "60" }, {}, false],
  ["that has expired", { expires: "Thu, 01 Jan 1970 00:00:00 GMT" }, {}, false],
  ["that a shared cache must validate", control("s-maxage=0, max-age=60"), {}, false],
  ["with no-cache", control("no-cache"), {}, false],
  ["with no-store", control("no-store"), {}, false],
  ["with private", control("private, max-age=60"), {}, false],
  ["to a request with Authorization", control("max-age=60"), { authorization: "a" }, false],
  ["to a request with Authorization that is public", control("public"), { authorization: "a" }, true]
]

const overlapping: ReadonlyArray<readonly [name: string, status: number, response: Headers, request: Headers]> = [
  ["that can be stored", 200, {}, {}],
  ["with no-cache", 200, control("no-cache"), {}],
  ["to a request with Authorization", 200, {}, { authorization: "a" }],
  ["with the status 403", 403, {}, {}],
  ["with the status 500", 500, {}, {}]
]

for (const world of worlds) {
  for (const [side, start] of Object.entries(sides)) {
    describe.concurrent(`the cache of ${side}: ${world.name}`, () => {
      for (const [name, response, headers, isStored] of rows) {
        it.live(`The cache ${isStored ? "stores" : "does not store"} a response ${name}`, () =>
          Effect.gen(function*() {
            const { ask } = yield* start(world, () => ({ headers: response }))
            assert.strictEqual((yield* ask({ headers })).run, 1)
            assert.strictEqual((yield* ask({ headers, process: 1 })).run, isStored ? 1 : 2)
          }))
      }

      it.live("The cache serves a stored response with its age and its original date", () =>
        Effect.gen(function*() {
          const date = new Date(Date.now() - 100_000).toUTCString()
          const old = yield* start(world, () => ({ headers: { ...control("max-age=3600"), date, age: "50" } }))
          assert.deepInclude((yield* old.ask()).headers, { date, age: "50" })
          const stored = yield* old.ask({ process: 1 })
          assert.strictEqual(stored.headers["date"], date)
          assert.isAtLeast(Number(stored.headers["age"]), 100)

          const site = yield* start(world, () => ({ headers: control("max-age=3600") }))
          const first = yield* site.ask()
          assert.isUndefined(first.headers["age"])
          yield* Effect.sleep("1100 millis")
          const { headers, run } = yield* site.ask({ process: 1 })
          assert.strictEqual(run, 1)
          assert.isAtLeast(Number(headers["age"]), 1)
          assert.strictEqual(headers["date"], first.headers["date"])
          assert.isAtLeast(Date.now() - Date.parse(headers["date"] ?? ""), 1_000)
        }))

      it.live("The cache serves a response only while it is fresh", () =>
        Effect.gen(function*() {
          const { ask, runs } = yield* start(world, () => ({ headers: { ...control("max-age=102"), age: "100" } }))
          const startedAt = Date.now()
          yield* ask()
          const storedBy = Date.now()
          // Each bound holds however long this process pauses between two requests.
          while (runs() < 2) {
            yield* Effect.sleep("20 millis")
            const askedAt = Date.now()
            if ((yield* ask()).run === 1) assert.isAtMost(askedAt, storedBy + 2_000)
          }
          assert.isAtLeast(Date.now(), startedAt + 1_900)
        }))

      it.live("The cache skips a stored response that the request does not accept, and stores the new one", () =>
        Effect.gen(function*() {
          const { ask } = yield* start(world, () => ({ headers: { age: "100" } }))
          yield* ask()
          assert.strictEqual((yield* ask({ headers: control("max-age=200") })).run, 1)
          assert.strictEqual((yield* ask({ headers: control("max-age=50") })).run, 2)
          assert.strictEqual((yield* ask({ process: 1 })).run, 2)
          assert.strictEqual((yield* ask({ headers: control("no-cache") })).run, 3)
          assert.strictEqual((yield* ask({ process: 1 })).run, 3)
        }))

      for (const method of ["PUT", "POST", "DELETE", "PATCH"] as const) {
        it.live(`The cache drops all responses for a url after a ${method} by another process`, () =>
          Effect.gen(function*() {
            const { ask } = yield* start(world, () => ({}))
            const variants = [{ accept: "a" }, { accept: "b", "accept-language": "no" }]
            for (const headers of variants) yield* ask({ headers })
            yield* ask({ path: "/other" })
            yield* ask({ method, process: 1, headers: { "x-tenant": "c" } })
            for (const [i, headers] of variants.entries()) {
              assert.strictEqual((yield* ask({ headers })).run, 5 + i)
              assert.strictEqual((yield* ask({ headers, process: 1 })).run, 5 + i)
            }
            assert.strictEqual((yield* ask({ path: "/other" })).run, 3)
          }))
      }

      it.live("The cache keeps a response after a safe request, and after an unsafe one that failed", () =>
        Effect.gen(function*() {
          let status = 200
          const { ask } = yield* start(world, (method) => method === "GET" ? {} : { status })
          yield* ask()
          yield* ask({ method: "OPTIONS" })
          for (status of [400, 403, 500]) assert.strictEqual((yield* ask({ method: "PUT" })).status, status)
          assert.strictEqual((yield* ask()).run, 1)
          status = 303
          yield* ask({ method: "POST" })
          assert.strictEqual((yield* ask()).run, 7)
        }))

      it.live("The cache does not serve a response that was created before a change and arrived after it", () =>
        Effect.gen(function*() {
          const gate = yield* Latch.make()
          const { ask, runs } = yield* start(world, (method) => method === "GET" ? { sent: gate.await } : {})
          const first = yield* Effect.forkChild(ask())
          yield* until(() => runs() === 1)
          yield* ask({ method: "PUT", process: 1 })
          const second = yield* Effect.forkChild(ask({ process: 1 }))
          yield* gate.open
          assert.strictEqual((yield* Fiber.join(first)).run, 1)
          assert.strictEqual((yield* Fiber.join(second)).run, 3)
          assert.strictEqual((yield* ask()).run, 3)
        }))

      for (const [name, status, response, headers] of overlapping) {
        /** The second process asks while the request of the first is under way. Returns the run that it gets. */
        const overlap = (hasWrite: boolean) =>
          Effect.gen(function*() {
            const gate = yield* Latch.make()
            const site = yield* start(world, (method) =>
              method === "GET" ? { status, headers: response, sent: gate.await } : {})
            const first = yield* Effect.forkChild(site.ask({ headers }))
            yield* until(() =>
              site.runs() === 1
            )
            if (hasWrite) yield* site.ask({ method: "PUT", process: 1 })
            const second = yield* Effect.forkChild(site.ask({ headers, process: 1 }))
            yield* Effect.andThen(site.followed, gate.open)
            assert.strictEqual((yield* Fiber.join(first)).run, 1)
            return (yield* Fiber.join(second)).run
          })

        it.live(`A read after a write does not join an earlier request for a response ${name}`, () =>
          Effect.map(overlap(true), (run) => assert.strictEqual(run, 3)))

        it.live(`Without a write, it shares a response ${name}`, () =>
          Effect.map(overlap(false), (run) => assert.strictEqual(run, 1)))
      }

      for (const hasWrite of [false, true]) {
        it.live(`A request that outlasts its generation is ${hasWrite ? "not shared after a write" : "still shared"}`, () =>
          Effect.gen(function*() {
            const gate = yield* Latch.make()
            const says: Says = (method) => method === "GET" ? { headers: control("no-cache"), sent: gate.await } : {}
            const site = yield* start(world, says, { keep: 10 })
            yield* Effect.forkChild(site.ask())
            yield* until(() => site.runs() === 1)
            if (hasWrite) yield* site.ask({ method: "PUT", process: 1 })
            const read = yield* Effect.delay(Effect.forkChild(site.ask({ process: 1 })), 20 * 10)
            yield* Effect.andThen(site.followed, gate.open)
            assert.strictEqual((yield* Fiber.join(read)).run, hasWrite ? 3 : 1)
          }))
      }

      it.live("A read waits for two requests at most, also among writes", () =>
        Effect.gen(function*() {
          const [first, later] = [yield* Latch.make(), yield* Latch.make()]
          let requests = 0
          const site = yield* start(world, (method) =>
            method === "GET" ? { sent: (++requests === 1 ? first : later).await } : {})
          yield* Effect.andThen(
            Effect.forkChild(site.ask()),
            until(() =>
              site.runs() === 1
            )
          )
          const reads = yield* Effect.forEach([2, 3], (joins) =>
            site.ask({ method: "PUT" }).pipe(
              Effect.andThen(Effect.forkChild(site.ask())),
              Effect.tap(() => until(() => site.joins() === joins))
            ))
          yield* Effect.all([first.open, until(() => site.joins() === 5), later.open])
          assert.deepStrictEqual((yield* Effect.forEach(reads, Fiber.join)).map(({ run }) => run), [4, 4])
        }))

      it.live("A read that finds an outdated response does not join an earlier request to replace it", () =>
        Effect.gen(function*() {
          const gate = yield* Latch.make(true)
          const site = yield* start(world, (method) => method === "GET" ? { sent: gate.await } : {})
          yield* Effect.andThen(site.ask(), gate.close)
          yield* Effect.forkChild(site.ask({ headers: control("no-cache") }))
          yield* until(() => site.runs() === 2)
          yield* site.ask({ method: "PUT", process: 1 })
          const read = yield* Effect.forkChild(site.ask({ process: 1 }))
          yield* Effect.andThen(site.followed, gate.open)
          assert.strictEqual((yield* Fiber.join(read)).run, 4)
        }))

      it.live("The cache drops the response for all requests with the same `key`, whatever their queries", () =>
        Effect.gen(function*() {
          const { ask } = yield* start(world, () => ({}), { key: (url) => url.replace(/\?.*/, "") })
          yield* ask({ path: "/a?from=mail" })
          assert.strictEqual((yield* ask({ path: "/a", process: 1 })).run, 1)
          yield* ask({ path: "/a", method: "PUT" })
          assert.strictEqual((yield* ask({ path: "/a?from=web" })).run, 3)
        }))
    })
  }
}

it.live("A middleware that changes the bytes of a cached response does not change those of the next", () =>
  Effect.gen(function*() {
    const cached = HttpFanout.middleware({ keep: "1 minute" })(
      Effect.succeed(HttpServerResponse.text("1", { headers: { "cache-control": "public, max-age=60" } }))
    )
    const request = HttpServerRequest.fromWeb(new Request("http://127.0.0.1/"))
    const changed = Effect.map(
      Effect.provideService(cached, HttpServerRequest.HttpServerRequest, request),
      ({ body }) => body._tag === "Uint8Array" ? body.body[0]!++ : undefined
    )
    const firstBytes = yield* Effect.replicateEffect(Effect.scoped(changed), 8)
    assert.deepStrictEqual(new Set(firstBytes), new Set(["1".charCodeAt(0)]))
  }).pipe(Effect.provide(Dlock.layerMemory)))
