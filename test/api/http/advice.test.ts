/** The advice of docs/http.md: what to ignore, and when to use `vary` and `Cache-Control: no-store`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as fs from "node:fs"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { until } from "../../support/until.js"
import { processes, takePart, worlds } from "./processes.js"
import { bare, listen } from "./upstream.js"

type Headers = Readonly<Record<string, string>>

/** The store makes no difference to this advice. */
const oneProcess = Effect.map(processes(worlds[0]!, 1), ({ seen, services }) => ({ seen, dlock: services[0]! }))

/** A route that reads its text when it starts, and responds when the gate is open. */
const serve = (
  options: HttpFanout.RunOptions<HttpServerRequest.HttpServerRequest>,
  textFor: (headers: Headers) => string | undefined,
  responseHeaders: Headers = {}
) =>
  Effect.gen(function*() {
    const { dlock, seen } = yield* oneProcess
    const gate = yield* Latch.make()
    const counts = { runs: 0 }
    const route = Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ headers }) => {
      counts.runs++
      return Effect.as(gate.await, HttpServerResponse.text(textFor(headers) ?? "", { headers: responseHeaders }))
    })
    const shared = Effect.provideService(HttpFanout.middleware(options)(route), Dlock.Dlock, dlock)
    const handle = HttpEffect.toWebHandler(shared)
    const ask = (headers: Headers) =>
      Effect.promise(async () => (await handle(new Request("http://backend.example/prices", { headers }))).text())
    return { ask, counts, gate, seen }
  })

/** The option `ignore` of each listing in a file. */
const ignoredIn = (file: string) => {
  const text = fs.readFileSync(new URL(`../../../${file}`, import.meta.url), "utf8")
  return [...text.matchAll(/ignore: \[(.+?)\]/g)].map(([, list = ""]) =>
    list.split(", ").map((item) => item.startsWith("/") ? new RegExp(item.slice(1, -1)) : item.slice(1, -1))
  )
}

describe("the server listings behind a proxy", () => {
  const listings = ["docs/http.md", "src/HttpFanout.ts"].flatMap(ignoredIn)

  it("All three listings are found", () => assert.lengthOf(listings, 3))

  for (const [i, ignore] of listings.entries()) {
    for (const name of ["x-forwarded-host", "x-forwarded-port", "x-forwarded-proto"]) {
      it.live(`Listing ${i + 1} shares among clients, but not among sites that differ in ${name}`, () =>
        Effect.gen(function*() {
          const { ask, counts, gate, seen } = yield* serve({ ignore }, (headers) => headers[name])
          const sites = ["a", "b", "a", "b"]
          const asking = yield* Effect.forkChild(Effect.forEach(
            sites,
            (site, client) =>
              ask({
                [name]: site,
                "x-forwarded-for": `192.0.2.${client}`,
                "user-agent": `browser ${client}`,
                cookie: `id=${client}`
              }),
            { concurrency: "unbounded" }
          ))
          yield* takePart(seen, 4, 1)
          yield* gate.open
          assert.deepStrictEqual(yield* Fiber.join(asking), sites)
          assert.strictEqual(counts.runs, 2)
        }))
    }
  }
})

describe("a response with `Vary`", () => {
  const cases = [
    ["`key` overrides it", { key: () => "prices" }, "de"],
    ["`vary` keeps its callers apart, even if the list omits that header", { vary: [] }, "fr"]
  ] as const

  for (const [title, options, expected] of cases) {
    it.live(title, () =>
      Effect.gen(function*() {
        const { ask, gate } = yield* serve({ ...options, keep: "1 minute" }, (headers) => headers["accept-language"], {
          vary: "Accept-Language"
        })
        yield* gate.open
        yield* ask({ "accept-language": "de" })
        assert.strictEqual(yield* ask({ "accept-language": "fr" }), expected)
      }))
  }

  const variants = [
    ["Only one variant of an ignored header is cached", undefined, 4],
    ["Each variant is cached if `vary` names the header", ["accept-encoding"], 2]
  ] as const

  for (const [title, vary, runs] of variants) {
    it.live(title, () =>
      Effect.gen(function*() {
        const { ask, counts, gate } = yield* serve(
          { keep: "1 minute", vary },
          (headers) => headers["accept-encoding"],
          {
            vary: "Accept-Encoding"
          }
        )
        yield* gate.open
        for (const encoding of ["identity", "gzip", "gzip", "gzip", "identity"]) {
          assert.strictEqual(yield* ask({ "accept-encoding": encoding }), encoding)
        }
        assert.strictEqual(counts.runs, runs)
      }))
  }
})

describe("`Cache-Control: no-store`", () => {
  const reads = [
    ["Without it and without `keep`, a read of a route can join a request from before a write", {}, "old"],
    ["With it, a read sees the write before it", { "cache-control": "no-store" }, "new"]
  ] as const

  for (const [title, headers, expected] of reads) {
    it.live(title, () =>
      Effect.gen(function*() {
        let value = "old"
        const { ask, counts, gate, seen } = yield* serve({}, () => value)
        yield* Effect.forkChild(ask(headers))
        yield* until(() => counts.runs === 1)
        value = "new"
        const reading = yield* Effect.forkChild(ask(headers))
        yield* expected === "old" ? takePart(seen, 2, 1) : until(() => counts.runs === 2)
        yield* gate.open
        assert.strictEqual(yield* Fiber.join(reading), expected)
      }))
  }

  const streams = [
    ["With it, a slow stream is not held back", "application/x-ndjson", { "cache-control": "no-store" }],
    ["Server-sent events are not held back even without it", "text/event-stream", {}]
  ] as const

  for (const [title, type, headers] of streams) {
    it.live(title, () =>
      Effect.gen(function*() {
        const { dlock } = yield* oneProcess
        const { url } = yield* listen(
          (_, response) => response.writeHead(200, { "content-type": type }).write("1"),
          true
        )
        const client = yield* Effect.flatMap(bare, HttpFanout.client({ identity: "test", maxBodyTime: "1 hour" })).pipe(
          Effect.provideService(Dlock.Dlock, dlock)
        )
        const first = yield* Effect.flatMap(client.get(url, { headers }), ({ stream }) => Stream.runHead(stream))
        assert.strictEqual(new TextDecoder().decode(Option.getOrThrow(first)), "1")
      }))
  }
})
