/** What the scope of a `push` waits for when it closes. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import { closed } from "../../../src/internal/port/errors.js"
import * as Assembly from "../../../src/internal/service.js"
import { memory, redis } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"
import { wrapStore } from "../../support/wrapStore.js"

const pushTo = (dlock: Dlock.Service, exits: Array<unknown> = []) =>
  dlock.push<number, never, never>("id", (exit) => Effect.sync(() => void exits.push(exit)))

it.effect("The result of a push arrives everywhere, although its process ends right after `complete`", () =>
  Effect.gen(function*() {
    const start = yield* memory.makeServer
    const other = yield* start
    const exits: Array<unknown> = []
    yield* Effect.scoped(Effect.gen(function*() {
      const { complete } = yield* pushTo((yield* start).dlock, exits)
      yield* Effect.flip(pushTo(other.dlock, exits))
      yield* complete(Exit.succeed(7))
    }))
    yield* runForkedFibers
    yield* until(() => exits.length === 2)
    assert.deepStrictEqual(exits, [Exit.succeed(7), Exit.succeed(7)])
  }))

for (const { makeServer, name } of [memory, redis]) {
  it.live(`A push right after \`complete\` leads a new run (${name})`, () =>
    Effect.gen(function*() {
      const { dlock } = yield* (yield* makeServer)
      const exits: Array<unknown> = []
      for (const value of [1, 2, 3]) {
        const { complete } = yield* pushTo(dlock, exits)
        yield* complete(Exit.succeed(value))
      }
      yield* until(() => exits.length === 3)
      assert.deepStrictEqual(exits, [1, 2, 3].map(Exit.succeed))
    }))
}

for (
  const [store, end, outageMillis] of [
    ["silent", "completed", 0],
    ["silent", "abandoned", 0],
    ["down", "completed", 0],
    ["silent", "completed", 1_300]
  ] as const
) {
  it.effect(`The scope of a push closes at once: ${end}, with a store that is ${store} for ${outageMillis} ms`, () =>
    Effect.gen(function*() {
      const healed = yield* Deferred.make<void>()
      let fault: Effect.Effect<void, Dlock.BackendError> = Effect.void
      const connection = yield* (yield* Memory.makeServer()).connect("process")
      const faulty = wrapStore(connection, (command) => Effect.suspend(() => Effect.andThen(fault, command)))
      const dlock = yield* Assembly.make(faulty, { ttl: 1_000 })
      // The clock stands still, so a scope that waited for the store would never close.
      yield* Effect.scoped(Effect.gen(function*() {
        const { complete } = yield* pushTo(dlock)
        fault = store === "silent" ? Deferred.await(healed) : Effect.fail(closed())
        yield* TestClock.adjust(outageMillis)
        if (end === "completed") yield* complete(Exit.succeed(1))
      }))
      yield* Deferred.succeed(healed, undefined)
    }).pipe(TestEdition.silent))
}

it.effect("The callback of a push can wait for a lock that the scope of the push holds", () =>
  Effect.gen(function*() {
    const called = yield* Deferred.make<void>()
    const callback = () => Effect.orDie(Effect.asVoid(Dlock.withLock(Deferred.succeed(called, undefined), "k")))
    yield* Effect.scoped(Effect.gen(function*() {
      yield* Dlock.lock("k")
      const { complete } = yield* Dlock.push<number, never, Dlock.Dlock>("id", callback)
      yield* complete(Exit.succeed(1))
    }))
    yield* Deferred.await(called)
  }).pipe(Effect.provide(Dlock.layerMemory)))

for (const end of ["completed", "abandoned"]) {
  it.live(`\`runSync\` can close the scope of a push that is ${end}`, () =>
    Effect.gen(function*() {
      const exits: Array<Exit.Exit<number, unknown>> = []
      const scope = yield* Scope.make()
      const { complete } = yield* Scope.provide(pushTo(yield* Dlock.Dlock, exits), scope)
      yield* runForkedFibers
      const last = end === "completed" ? complete(Exit.succeed(7)) : Effect.void
      Effect.runSync(Effect.andThen(last, Scope.close(scope, Exit.void)))
      yield* runForkedFibers
      yield* until(() => exits.length === 1)
      assert.strictEqual(Exit.isSuccess(exits[0]!), end === "completed")
    }).pipe(Effect.provide(Dlock.layerMemory)))
}

it("In memory, the callback of a push has run when its scope has closed", async ({ onTestFinished }) => {
  const runtime = ManagedRuntime.make(Dlock.layerMemory)
  onTestFinished(() => runtime.dispose())
  await runtime.runPromise(Effect.gen(function*() {
    const exits: Array<unknown> = []
    const push = pushTo(yield* Dlock.Dlock, exits)
    yield* Effect.scoped(Effect.flatMap(push, ({ complete }) => complete(Exit.succeed(7))))
    assert.deepStrictEqual(exits, [Exit.succeed(7)])
  }))
})
