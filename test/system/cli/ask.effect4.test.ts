/** `dlock release` asks the holders that it has seen, and its advice names each of them. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { ask, describeAsked } from "../../../cli/release/ask.js"
import * as Dlock from "../../../src/Dlock.js"

const target = { key: "k", kinds: ["lock", "semaphore"], fencingToken: undefined } as const

it.effect("A holder that gets the key between the look and the request is not stopped", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const [first, next] = [yield* Scope.make(), yield* Effect.scope]
    yield* Scope.provide(dlock.lock("k"), first)
    const passOn = Effect.andThen(Scope.close(first, Exit.void), Scope.provide(Effect.orDie(dlock.lock("k")), next))
    const asked = yield* Effect.provideService(
      ask({ ...target, kinds: ["lock"] }),
      Dlock.Dlock,
      { ...dlock, inspect: (key, kind) => Effect.tap(dlock.inspect(key, kind), () => passOn) }
    )
    assert.strictEqual(describeAsked(target, asked), `Asked nobody to stop, because whoever held "k" has just left.`)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))

it.effect.each([12, 150])("All of %i holders are asked, and the advice lists ten", (permits) =>
  Effect.gen(function*() {
    const semaphore = yield* Dlock.semaphore("k", { permits })
    for (let held = 0; held < permits; held++) {
      yield* Effect.forkScoped(Effect.ignore(semaphore.withPermits(1)(Effect.never)))
    }
    yield* Effect.repeat(Effect.andThen(Effect.yieldNow, Dlock.inspect("k", "semaphore")), {
      until: ({ used }) => used === permits
    })
    const text = describeAsked(target, yield* ask(target))
    assert.include(text, `Asked ${permits} holders`)
    assert.lengthOf(text.match(/--force --token \d+$/gm) ?? [], 10)
    assert.include(text, `and ${permits - 10} more`)
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerMemory)))
