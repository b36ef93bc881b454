/** One copy of Effect and of the library makes the runtime, and another one the program. Effect 3 shares its state. */
import { assert, it, onTestFinished } from "@effect/vitest"
import type { Effect } from "effect"
import { build } from "esbuild"
import { createRequire } from "node:module"
import { fileURLToPath } from "node:url"
import { compileFunction } from "node:vm"
import type * as Exports from "./copy.js"

type Copy = typeof Exports

const { outputFiles } = await build({
  entryPoints: [fileURLToPath(new URL("copy.ts", import.meta.url))],
  bundle: true,
  platform: "node",
  target: "node26",
  external: ["ioredis"],
  write: false,
  logLevel: "error"
})
const evaluate = compileFunction(`const module = {}\n${outputFiles[0]?.text}\nreturn module.exports`, ["require"])
const load = (): Copy => evaluate(createRequire(import.meta.url))

const setUp = () => {
  const first = load()
  const { Dlock, Layer, ManagedRuntime, Metric: { MetricRegistry } } = first
  const runtime = ManagedRuntime.make(Layer.merge(Dlock.layerMemory, Layer.effect(MetricRegistry, MetricRegistry)))
  onTestFinished(() => runtime.dispose())
  return { first, second: load(), run: runtime.runPromise }
}

/** Gives the copy's next fiber that id. */
const skipTo = ({ Effect }: Copy, id: number): void => {
  while (Effect.runFork(Effect.void).id < id - 1);
}

/** Runs the effect in a child that has the same id as its parent, which must be from another copy. */
const inTwin = <A, E, R>(copy: Copy, effect: Effect.Effect<A, E, R>) =>
  copy.Effect.gen(function*() {
    const id = yield* copy.Effect.fiberId
    skipTo(copy, id)
    const twin = yield* copy.Effect.forkChild(effect)
    assert.strictEqual(twin.id, id)
    return yield* copy.Fiber.join(twin)
  })

it.each(["first", "second"] as const)(
  "G77: A lost lock stops only its own forks, if the %s copy is busier",
  (busier) => {
    const copies = setUp()
    const { Dlock, Effect } = copies.second
    skipTo(copies[busier], 1_000)
    return copies.run(Effect.gen(function*() {
      const forks = [yield* Effect.forkChild(Effect.never)]
      const job = Effect.gen(function*() {
        forks.push(yield* Effect.forkChild(Effect.never))
        yield* Dlock.forceRelease("key")
        yield* Effect.never
      })
      assert.instanceOf(yield* Effect.flip(Dlock.withLock(job, "key")), Dlock.LockLostError)
      assert.deepStrictEqual(forks.map((fork) => fork.pollUnsafe() !== undefined), [false, true])
    }))
  }
)

it("G88: A fork with its parent's id still knows the parent's lock after it has acquired one", () => {
  const { first, run, second } = setUp()
  const { Dlock, Effect } = second
  skipTo(first, 1_000)
  const child = Effect.gen(function*() {
    yield* Dlock.lock("inner")
    assert.propertyVal(yield* Dlock.current("outer"), "_tag", "Some")
    assert.propertyVal(yield* Effect.flip(Dlock.lock("outer", { wait: 50 })), "reason", "Reentrant")
  })
  return run(Effect.scoped(Effect.andThen(Dlock.lock("outer"), inTwin(second, Effect.scoped(child)))))
})

it("G88: A shared job waits for a lock whose holder only has the same id as the job's caller", async () => {
  const { first, run, second } = setUp()
  const { Dlock, Effect } = second
  skipTo(first, 1_000)
  const call = Dlock.fanout("id", Dlock.withLock(Effect.void, "key", { wait: 50 }))
  assert.propertyVal(await run(Effect.flip(Dlock.withLock(inTwin(second, call), "key"))), "reason", "Timeout")
})

it("A schema of the other copy restores its class, and that copy can read the metrics", async () => {
  const { run, second: { Dlock, Effect, Metric, Schema } } = setUp()
  class Sold extends Schema.TaggedError<Sold>()("Sold", { at: Schema.Date }) {}
  const schema = { success: Schema.Never, error: Sold }
  const sold = Effect.fail(new Sold({ at: new Date(5) }))
  assert.instanceOf(await run(Effect.flip(Dlock.fanout("id", sold, { schema }))), Sold)
  assert.include((await run(Metric.snapshot)).map(({ id }) => id), "dlock_acquire_total")
})

it("A ticket needs the schema of the copy that made the runtime", async () => {
  const { first, run, second: { Dlock, Effect, Schema, Ticket } } = setUp()
  const ticket = await run(Effect.scoped(Effect.flatMap(Dlock.lock("key"), (lock) => lock.handOver)))
  assert.throws(() => Schema.encodeSync(Ticket.Ticket)(ticket))
  const shared = first.Ticket.Ticket
  const received = Schema.decodeUnknownSync(shared)(Schema.encodeSync(shared)(ticket))
  assert.strictEqual((await run(Effect.scoped(Dlock.adopt(received)))).key, "key")
})
