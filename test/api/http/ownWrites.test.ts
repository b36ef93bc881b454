/** A client reads its own write to the same path, and shares as much as that allows. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { BackendError } from "../../../src/DlockError.js"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { pathsMax } from "../../../src/internal/http/ownWrites.js"
import { until } from "../../support/until.js"
import { watch } from "./processes.js"

const origin = "https://shop.invalid"

/** Two clients of a site that counts its writes. A read gets the count from its start, once the gate is open. */
const twoClients = (options: Pick<HttpFanout.Options<never>, "keep" | "maxRun"> = {}) =>
  Effect.gen(function*() {
    const [gate, writeGate] = [yield* Latch.make(true), yield* Latch.make(true)]
    const site = { version: 0, reads: 0, isStoreDown: false, ids: [] as Array<string> }
    const upstream = HttpClient.make((request) =>
      Effect.gen(function*() {
        const isRead = request.method === "GET"
        if (isRead) site.reads++
        const version = isRead ? site.version : yield* writeGate.whenOpen(Effect.sync(() => ++site.version))
        if (isRead) yield* gate.await
        return HttpClientResponse.fromWeb(request, new Response(String(version)))
      })
    )
    const watched = watch(yield* Dlock.Dlock, site)
    const down = new BackendError({ operation: "fanout", reason: "Unreachable", outcome: "Unknown", cause: "down" })
    const fanout: Dlock.Service["fanout"] = new Proxy(watched.fanout, {
      apply: (call, _, [id, job, options]) => site.isStoreDown ? Effect.fail(down) : call(id, job, options)
    })
    const client = HttpFanout.client({ ...options, identity: "test" })(upstream).pipe(
      Effect.provideService(Dlock.Dlock, { ...watched, fanout }),
      Effect.map((client) => ({
        read: (path: string) => Effect.flatMap(client.get(origin + path), ({ text }) => Effect.map(text, Number)),
        write: (path: string) => client.post(origin + path)
      }))
    )
    const [writer, other] = [yield* client, yield* client]

    /** Starts a read, and waits until it has asked for a shared response. */
    const begin = (reader: typeof writer, path: string) =>
      Effect.gen(function*() {
        const count = () => site.ids.filter((id) => id.includes(" GET ")).length
        const before = count()
        const fiber = yield* Effect.forkChild(reader.read(path))
        return yield* Effect.as(until(() => count() > before && site.reads > 0), fiber)
      })

    /** What the writer reads after `writes`, while a read of the other client from before them is still running. */
    const readAfter = <E>(writes: Effect.Effect<unknown, E>, path: string) =>
      Effect.gen(function*() {
        yield* Effect.all([gate.close, begin(other, path), writes])
        return yield* Effect.flatMap(Effect.tap(begin(writer, path), () => gate.open), Fiber.join)
      })
    return { begin, gate, other, readAfter, site, writeGate, writer }
  })

const inMemory = Effect.provide(Dlock.layerMemory)

for (const [name, options] of [["Without", {}], ["With", { keep: "1 hour" }]] as const) {
  for (const path of ["/cart", "/cart?page=2"]) {
    it.effect(`${name} \`keep\`, a read of ${path} after a write to /cart does not join an earlier request`, () =>
      Effect.gen(function*() {
        const { readAfter, writer } = yield* twoClients(options)
        assert.strictEqual(yield* readAfter(writer.write("/cart"), path), 1)
      }).pipe(inMemory))
  }

  it.effect(`${name} \`keep\`, a write to another path does not stop the sharing`, () =>
    Effect.gen(function*() {
      const { readAfter, site, writer } = yield* twoClients(options)
      assert.deepStrictEqual([yield* readAfter(writer.write("/events"), "/cart"), site.reads], [0, 1])
    }).pipe(inMemory))
}

it.effect("A read after a write does not join the client's own request from during that write", () =>
  Effect.gen(function*() {
    const { begin, gate, writeGate, writer } = yield* twoClients()
    yield* Effect.all([writer.write("/cart"), gate.close, writeGate.close])
    const writing = yield* Effect.forkChild(writer.write("/cart"))
    const during = yield* begin(writer, "/cart")
    yield* Effect.andThen(writeGate.open, Fiber.join(writing))
    const after = yield* begin(writer, "/cart")
    yield* gate.open
    assert.deepStrictEqual([yield* Fiber.join(during), yield* Fiber.join(after)], [1, 2])
  }).pipe(inMemory))

for (const [options, millis] of [[{}, 300_000], [{ maxRun: 10_000 }, 10_000]] as const) {
  it.effect(`With ${JSON.stringify(options)}, a writer shares with other clients again after ${millis} ms`, () =>
    Effect.gen(function*() {
      const { other, site, writer } = yield* twoClients(options)
      const readAll = Effect.forEach([other, writer, writer], ({ read }) => read("/cart"))
      yield* Effect.all([writer.write("/cart"), TestClock.adjust(millis - 1), readAll, TestClock.adjust(1), readAll])
      assert.deepStrictEqual(site.ids.map((id) => site.ids.indexOf(id)), [0, 1, 1, 0, 0, 0])
    }).pipe(inMemory))
}

it.effect("A write is not forgotten when the list of written paths overflows", () =>
  Effect.gen(function*() {
    const { readAfter, writer } = yield* twoClients()
    const paths = ["/cart", ...Array.from({ length: pathsMax }, (_, i) => `/users/${i}`)]
    assert.strictEqual(yield* readAfter(Effect.forEach(paths, writer.write, { discard: true }), "/cart"), paths.length)
  }).pipe(inMemory), 60_000)

it.effect("With `keep`, a writer gets no older response for another query, for as long as that is cached", () =>
  Effect.gen(function*() {
    const { other, site, writer } = yield* twoClients({ keep: "1 hour" })
    yield* Effect.all([other.read("/cart?page=2"), writer.write("/cart"), TestClock.adjust("59 minutes")])
    const got = yield* Effect.forEach([writer, writer, other], ({ read }) => read("/cart?page=2"))
    assert.deepStrictEqual([got, site.reads], [[1, 1, 0], 2])
  }).pipe(inMemory))

it.effect("With `keep`, a writer gets no older response after its write could not invalidate it", () =>
  Effect.gen(function*() {
    const { site, writer } = yield* twoClients({ keep: "1 hour" })
    yield* writer.read("/cart")
    site.isStoreDown = true
    yield* writer.write("/cart")
    site.isStoreDown = false
    assert.strictEqual(yield* writer.read("/cart"), 1)
  }).pipe(inMemory, TestEdition.silent))

it.effect("With `keep`, each write and read replaces the writer's response, and adds no further one", () =>
  Effect.gen(function*() {
    const { site, writer } = yield* twoClients({ keep: "1 hour" })
    const round = Effect.andThen(writer.write("/cart"), Effect.replicateEffect(writer.read("/cart?page=2"), 2))
    assert.deepStrictEqual([yield* Effect.replicateEffect(round, 3), site.reads], [[[1, 1], [2, 2], [3, 3]], 3])
    assert.strictEqual(new Set(site.ids.filter((id) => id.includes(" GET "))).size, 1)
  }).pipe(inMemory))

it.effect("With `keep`, a read after a second write does not join the writer's request from before it", () =>
  Effect.gen(function*() {
    const { begin, gate, writer } = yield* twoClients({ keep: "1 hour" })
    yield* Effect.all([writer.write("/cart"), gate.close])
    const between = yield* Effect.tap(begin(writer, "/cart?page=2"), () => writer.write("/cart"))
    const after = yield* Effect.tap(begin(writer, "/cart?page=2"), () => gate.open)
    assert.deepStrictEqual([yield* Fiber.join(between), yield* Fiber.join(after)], [1, 2])
  }).pipe(inMemory))
