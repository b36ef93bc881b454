/** Under `batching`, which only Effect 3 has, an effect moves to another fiber at each request. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberRef from "effect/FiberRef"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../src/index.js"
import { runForkedFibers } from "../../test/support/until.js"

interface Load extends Request.Request<string> {
  readonly id: number
}

const tenant = FiberRef.unsafeMake("none")

const makeWorld = () => {
  const sizes: Array<number> = []
  const written: Array<string> = []
  const resolver = RequestResolver.makeBatched((all: Array<Load>) => {
    sizes.push(all.length)
    return Effect.flatMap(FiberRef.get(tenant), (name) => Effect.forEach(all, Request.succeed<Load>(name)))
  })
  const load = (id: number) => Effect.request(Request.of<Load>()({ id }), resolver)
  return { load, sizes, written, write: (what: string) => Effect.sync(() => written.push(what)) }
}

/** Runs the body while time passes. */
const test = (name: string, body: (world: ReturnType<typeof makeWorld>) => Effect.Effect<void, unknown, Dlock.Dlock>) =>
  it.effect(name, () =>
    Effect.gen(function*() {
      const fiber = yield* Effect.forkChild(body(makeWorld()))
      yield* Effect.repeat(Effect.andThen(runForkedFibers, TestClock.adjust(100)), {
        until: () => fiber.unsafePoll() !== null
      })
      yield* Fiber.join(fiber)
    }).pipe(Effect.provide(Dlock.layerMemory)))

/** Item 0 loses its lock after 300 ms. */
const locked = (id: number, ...steps: ReadonlyArray<Effect.Effect<unknown, { readonly _tag: string }, Dlock.Dlock>>) =>
  Effect.match(Dlock.withLock(Effect.all(steps), `k${id}`, id === 0 ? { ttl: 300, renew: false } : {}), {
    onFailure: ({ _tag }) => _tag,
    onSuccess: () => "done"
  })

describe.each([1, 4, "unbounded"] as const)("a batch with concurrency %s", (concurrency) => {
  const batch = <A, E, R>(items: ReadonlyArray<Effect.Effect<A, E, R>>) =>
    Effect.all(items, { batching: true, concurrency })

  test("Requests under different locks share their batches", ({ load, sizes }) =>
    Effect.gen(function*() {
      const item = (id: number) => locked(id, load(id), Dlock.assertHeld(`k${id}`), Dlock.withLock(load(id), `in${id}`))
      assert.deepStrictEqual(yield* batch([1, 2, 3, 4, 5, 6].map(item)), Array(6).fill("done"))
      assert.deepStrictEqual(sizes, [6, 6])
    }))

  test("G2: A loss stops its item and that item's forks, and no other", ({ load, write, written }) =>
    Effect.gen(function*() {
      const fork = (what: string) => Effect.forkChild(Effect.delay(write(what), 800))
      const item = (id: number) =>
        locked(id, fork(`early ${id}`), load(id), load(id), fork(`late ${id}`), Effect.sleep(900), write(`item ${id}`))
      // The first item makes no request, so what it leaves in its worker is still there for the next.
      assert.deepStrictEqual(yield* batch([locked(2), item(0), item(1)]), ["done", "LockLostError", "done"])
      assert.sameMembers(written, ["early 1", "late 1", "item 1"])
    }))

  test("G2: An item whose lock is lost while it waits for the batch does not go on", ({ load, write, written }) =>
    Effect.gen(function*() {
      const results = yield* batch([locked(0, load(0), write("0")), locked(1, Effect.sleep(600), load(1), write("1"))])
      assert.deepStrictEqual([results, written], [["LockLostError", "done"], ["1"]])
    }))

  test("G2: A loss in an uninterruptible step moves with its item", ({ load, write, written }) =>
    Effect.gen(function*() {
      const inner = (id: number) =>
        Effect.all([load(id), Effect.uninterruptible(Effect.delay(load(id), 500)), write(`${id}`)])
      const item = (id: number) => Effect.tap(locked(id, Dlock.withLock(inner(id), `in${id}`)), load(id))
      assert.deepStrictEqual([yield* batch([item(0), item(1)]), written], [["LockLostError", "done"], ["1"]])
    }))

  // Effect cannot interrupt a batch from outside once it has made a request.
  test("G2: With a lock around the batch, `guard` stops each item", ({ load, write, written }) =>
    Effect.gen(function*() {
      const items = [1, 2].map((id) => Effect.andThen(load(id), Effect.delay(write(`${id}`), 500)))
      const all = Dlock.withMulti(({ guard }) => batch(items.map(guard)), ["k1", "k2"], { ttl: 300, renew: false })
      assert.deepStrictEqual([(yield* Effect.flip(all))._tag, written], ["LockLostError", []])
    }))
})

test("Outside a batch, a resolver sees what the effect under the lock has set", ({ load }) =>
  Effect.map(Dlock.withLock(Effect.locally(load(1), tenant, "acme"), "k"), (name) => assert.strictEqual(name, "acme")))

test("A key that a batch repeats fails, and does not hang", ({ load }) =>
  Effect.map(
    Effect.forEach([1, 2, 1], (id) => locked(id, load(id)), { batching: true }),
    (results) => assert.deepStrictEqual(results, ["done", "done", "LockAcquisitionError"])
  ))

test("A timeout or a failure of a batch frees its locks", ({ load }) =>
  Effect.gen(function*() {
    for (const other of [Effect.never, Effect.delay(Effect.fail("no"), 50)]) {
      yield* Effect.flip(
        Effect.timeout(Effect.all([locked(1, load(1)), other], { batching: true, concurrency: 2 }), 200)
      )
      yield* Dlock.withLock(Effect.void, "k1", { wait: 1_000 })
    }
  }))
