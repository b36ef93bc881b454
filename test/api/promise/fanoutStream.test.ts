/** What the iterator of `fanoutStream` adds to the rules of a shared stream. */
import { assert, it } from "@effect/vitest"
import { AsyncLocalStorage } from "node:async_hooks"
import { once } from "node:events"
import { Readable } from "node:stream"
import { setImmediate } from "node:timers/promises"
import { vi } from "vitest"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { rejectionOf, test, untilAborted } from "./support.js"

const keep = "1 hour"

/** Gives one part, and then ends quietly when it is aborted, as some clients of language models do. */
const quietSource = () => {
  const stopped = Promise.withResolvers<void>()
  async function* source({ signal }: DlockPromise.FanoutContext) {
    yield "one"
    await untilAborted(signal)
    stopped.resolve()
  }
  return { source, stopped: stopped.promise }
}

const of = <A>(...parts: ReadonlyArray<A>) =>
  async function*() {
    yield* parts
  }

test("G121: A viewer that leaves while it waits has left immediately, and half a run is not cached", async ({ a, b, key }) => {
  const { source, stopped } = quietSource()
  const viewers = [a, b].map((locks) => locks.fanoutStream(key, source, { keep }))
  for (const viewer of viewers) assert.deepStrictEqual(await viewer.next(), { done: false, value: "one" })
  const waiting = viewers.map((viewer) => viewer.next())
  await Promise.all(viewers.map((viewer) => viewer.return?.()))
  assert.deepStrictEqual((await Promise.all(waiting)).map(({ done }) => done), [true, true])
  await stopped
  assert.deepStrictEqual(await Array.fromAsync(b.fanoutStream(key, of("new"), { keep })), ["new"])
})

test("The call's `signal` rejects a read, even if parts are ready", async ({ a, key }) => {
  for (const source of [quietSource().source, of("one", "two")]) {
    const request = new AbortController()
    const viewer = a.fanoutStream(`${key}${source.name}`, source, { signal: request.signal })
    await viewer.next()
    request.abort("gone")
    assert.strictEqual(await rejectionOf(viewer.next()), "gone")
  }
})

test("The source runs in the async context of its call, from the first read on", async ({ a, key }) => {
  const [tenant, seen] = [new AsyncLocalStorage<string>(), [] as Array<unknown>]
  const viewer = tenant.run("alice", () => a.fanoutStream(key, () => (seen.push(tenant.getStore()), of(1)())))
  await a.inspect(key, "flight")
  assert.isEmpty(seen)
  await tenant.run("bob", () => Array.fromAsync(viewer))
  assert.deepStrictEqual(seen, ["alice"])
})

test("Neither the source nor a viewer can change the parts of another", async ({ a, key }) => {
  async function* source() {
    for (const part = { n: 0 }; part.n < 3; part.n++) yield part
  }
  const view = () => a.fanoutStream(key, source, { keep })
  for (let round = 0; round < 4; round++) {
    const [, parts] = await Promise.all([Array.fromAsync(view(), (part) => part.n = -1), Array.fromAsync(view())])
    assert.deepStrictEqual(parts, [{ n: 0 }, { n: 1 }, { n: 2 }])
  }
})

test("The exception of a source comes after its parts", async ({ a, key }) => {
  const [error, parts] = [new Error("refused"), [] as Array<number>]
  async function* source() {
    yield 1
    throw error
  }
  assert.strictEqual(await rejectionOf(Array.fromAsync(a.fanoutStream(key, source), (part) => parts.push(part))), error)
  assert.deepStrictEqual(parts, [1])
})

test("A generator that delegates to the stream passes a disconnect on, and the source stops", async ({ a, key }) => {
  const { source, stopped } = quietSource()
  const outer = (async function*() {
    yield* a.fanoutStream(key, source)
  })()
  await outer.next()
  const gone = new Error("the client has gone")
  assert.strictEqual(await rejectionOf(outer.throw(gone)), gone)
  await stopped
})

test("Destroying a `Readable` stops the source, although a read is waiting", async ({ a, key }) => {
  const { source, stopped } = quietSource()
  const readable = Readable.from(a.fanoutStream(key, source))
  await once(readable, "data")
  readable.destroy(new Error("the client has gone"))
  await Promise.all([once(readable, "error"), stopped])
})

test("`await using` ends the stream", async ({ a, key }) => {
  const { source, stopped } = quietSource()
  {
    await using parts = a.fanoutStream(key, source)
    await parts.next()
  }
  await stopped
})

test("A job cannot return the stream, whose source would run after the permit's release", async ({ a, key }) => {
  const call = a.semaphore(key, { permits: 1 }).withPermits(1, () => a.fanoutStream(key, of(1)))
  assert.match(String(await rejectionOf(call)), /^TypeError.*returned a generator/)
})

for (
  const [name, returned, advice] of [
    ["a `Response`", new Response("text"), "return its `body`"],
    ["an object", { text: "whole" }, "use `fanout`"],
    ["nothing", undefined, "use `fanout`"]
  ] as const
) {
  test(`A source that returns ${name} gets a message that names it`, async ({ a, key }) => {
    // @ts-expect-error: it is no async iterable
    const error = await rejectionOf(Array.fromAsync(a.fanoutStream(key, async () => returned)))
    assert.instanceOf(error, TypeError)
    assert.include(String(error), "the source of `fanoutStream` must return an async iterable")
    assert.include(String(error), advice)
  })
}

it("A source that is no function is refused at the call, and one with a return value does not compile", () => {
  const locks = DlockPromise.make(Dlock.layerMemory)
  // @ts-expect-error: it is the generator, and not its function
  assert.throws(() => locks.fanoutStream("id", of(1)()), TypeError, "must be a function")
  async function* source() {
    yield 1
    return "file"
  }
  // @ts-expect-error: no viewer would get the value
  locks.fanoutStream("id", source)
})

it.for([[undefined, undefined, 16], [2, undefined, 2], [2, 3, 3]])(
  "With a limit of %s MiB in the layer and %s in the call, a stream may have %i MiB",
  async ([ofLayer, ofCall, limit]) => {
    const bytes = (mebibytes?: number) => mebibytes && mebibytes * 2 ** 20
    await using locks = DlockPromise.make(Dlock.layerMemoryOptions({ fanout: { maxPayloadBytes: bytes(ofLayer) } }))
    let count = 0
    const source = of(...Array.from({ length: 20 }, () => "x".repeat(2 ** 20 - 100)))
    const all = Array.fromAsync(locks.fanoutStream("id", source, { maxPayloadBytes: bytes(ofCall) }), () => count++)
    assert.propertyVal(await rejectionOf(all), "reason", "TooLarge")
    assert.strictEqual(count, limit)
  }
)

it("G121: A source that never waits, and a hit of its many parts, give the event loop turns", async ({ onTestFinished }) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const source = of(...Array.from({ length: 10_000 }, (_, n) => n))
  const stringify = vi.spyOn(JSON, "stringify")
  onTestFinished(() => stringify.mockRestore())
  for (const _ of ["run", "hit"]) {
    let [isDone, mostInTurn] = [false, 0]
    const viewers = Promise.all([1, 2, 3].map(() => Array.fromAsync(locks.fanoutStream("id", source, { keep }))))
    void viewers.finally(() => isDone = true)
    for (stringify.mockClear(); !isDone; stringify.mockClear()) {
      await setImmediate()
      mostInTurn = Math.max(mostInTurn, stringify.mock.calls.length)
    }
    assert.deepStrictEqual((await viewers).map(({ length }) => length), [10_000, 10_000, 10_000])
    assert.isBelow(mostInTurn, 2_500)
  }
})

it("G121: Viewers of a long answer give the event loop turns, and share the work of its end", async ({ onTestFinished }) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const source = of(...Array.from({ length: 1_000 }, (_, n) => ({ n, text: "x".repeat(300) })))
  await Array.fromAsync(locks.fanoutStream("id", source, { keep }))
  const stringify = vi.spyOn(JSON, "stringify")
  onTestFinished(() => stringify.mockRestore())
  let [count, mostInTurn] = [0, 0]
  const viewers = Array.from(
    { length: 10 },
    () => Array.fromAsync(locks.fanoutStream("id", source, { keep }), () => count++)
  )
  for (let before = 0; count < 10_000; before = count) {
    await setImmediate()
    mostInTurn = Math.max(mostInTurn, count - before)
  }
  await Promise.all(viewers)
  assert.isBelow(mostInTurn, 2_500)
  assert.isBelow(stringify.mock.calls.length, 2_500)
})
