/** Random programs behave the same under `Dlock.withLock` as under Effect's own semaphore. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Dlock } from "../../../src/index.js"
import { currentFiber } from "../../../src/internal/runtime/fibers.js"
import * as FastCheck from "../../support/fastCheck.js"

const leaves = ["observe", "sleep", "annotate", "set", "fail", "die", "closeOwnScope", "interruptSelf"] as const
const wrappers = [
  ...["locked", "locked", "locked", "scoped", "exit", "timeout", "ensuring", "uninterruptible", "interruptible"],
  ...["forkChild", "forkScoped", "forkAndJoin", "awaitAllChildren"]
] as const

type Step = typeof leaves[number] | { readonly in: typeof wrappers[number]; readonly steps: ReadonlyArray<Step> }

const stepsOf = (depth: number): FastCheck.Arbitrary<ReadonlyArray<Step>> => {
  const leaf = FastCheck.constantFrom<Step>(...leaves, "sleep", "observe", "annotate")
  if (depth === 0) return FastCheck.array(leaf, { maxLength: 2 })
  const wrapped = FastCheck.record({ in: FastCheck.constantFrom(...wrappers), steps: stepsOf(depth - 1) })
  return FastCheck.array(FastCheck.oneof(leaf, wrapped), { minLength: 1, maxLength: 3 })
}

type Program = Effect.Effect<unknown, unknown, Scope.Scope>

const describeExit = (exit: Exit.Exit<unknown, unknown>): string =>
  Exit.isSuccess(exit) ? "success" : `[${Edition.errorsIn(exit.cause).join()}] ${Exit.hasInterrupts(exit)}`

/** Runs the steps in a fiber of a scope, interrupts that at some time, and returns all that was observed. */
const play = (steps: ReadonlyArray<Step>, interruptAt: number, locked: (body: Program, key: string) => Program) =>
  Effect.gen(function*() {
    const seen: Array<string> = []
    const start = yield* Clock.currentTimeMillis
    const own = yield* Scope.make()
    const outer = yield* Effect.scope
    let count = 0
    const observe = (what: string): Effect.Effect<void> =>
      Effect.gen(function*() {
        const state = [yield* TestEdition.logAnnotations, yield* TestEdition.fiberLocal.get]
        const at = ((yield* Clock.currentTimeMillis) - start).toFixed(3)
        seen.push(
          `${what} at ${at} ${JSON.stringify(state)} ${(yield* currentFiber) === main ? "in main" : "in a fork"}`
        )
      })
    const observeExit = (id: number, program: Program) =>
      Effect.onExit(program, (exit) => observe(`${id}: ${describeExit(exit)}`))
    const compileAll = (steps: ReadonlyArray<Step>): Program => Effect.all(steps.map(compile), { discard: true })
    const compile = (step: Step): Program => {
      const id = ++count
      // No two timers are due at once, so the order of fibers within one moment does not matter.
      const millis = 1 + id * id * 7_919 % 10_007
      if (typeof step === "string") {
        return {
          observe: observe(`${id}`),
          sleep: Effect.sleep(millis),
          annotate: Effect.annotateLogsScoped(`${id}`, true),
          set: TestEdition.fiberLocal.set(id),
          fail: Effect.fail(`failure ${id}`),
          die: Effect.die(`defect ${id}`),
          closeOwnScope: Effect.flatMap(
            currentFiber,
            (fiber) => fiber === main ? Scope.close(own, Exit.void) : Effect.void
          ),
          interruptSelf: Effect.flatMap(currentFiber, (fiber) => Effect.sync(() => Edition.interrupt(fiber)))
        }[step]
      }
      const body = compileAll(step.steps)
      // A fork begins a little later, because it is left open whether it starts before its parent goes on.
      const fork = observeExit(id, Effect.andThen(Effect.sleep(millis), body))
      const settled = Effect.andThen(Effect.sleep(millis / 3))
      return {
        locked: Effect.andThen(locked(observeExit(id, body), `${id}`), observe(`after ${id}`)),
        scoped: Effect.scoped(body),
        exit: Effect.flatMap(Effect.exit(body), (exit) => observe(`${id}: ${describeExit(exit)}`)),
        timeout: Effect.timeoutOption(body, millis),
        ensuring: Effect.ensuring(body, Effect.andThen(Effect.sleep(millis), observe(`${id}`))),
        uninterruptible: Effect.uninterruptible(body),
        interruptible: Effect.interruptible(body),
        forkChild: settled(Effect.forkChild(fork)),
        forkScoped: settled(Effect.forkScoped(fork)),
        forkAndJoin: Effect.flatMap(Effect.forkChild(fork), Fiber.join),
        awaitAllChildren: Effect.awaitAllChildren(body)
      }[step.in]
    }
    const program = compile({ in: "locked", steps })
    const main: Edition.AnyFiber = yield* Effect.forkIn(
      Effect.andThen(Effect.sleep(1), Scope.provide(program, outer)),
      own
    )
    yield* TestClock.adjust(interruptAt + 0.5)
    yield* TestEdition.interruptFork(main)
    yield* TestClock.adjust("1 hour")
    return [
      ...seen.sort(),
      (yield* TestEdition.poll(main)).pipe((exit) => exit._tag === "None" || describeExit(exit.value))
    ]
  })

const failsWhileInterrupted: ReadonlyArray<Step> = [{ in: "uninterruptible", steps: ["interruptSelf", "fail"] }]

const programs = [
  [failsWhileInterrupted, 1_000] as const,
  ...await FastCheck.sample(FastCheck.tuple(stepsOf(3), FastCheck.integer({ min: 1, max: 60_000 })), { numRuns: 400 })
]

for (const traced of [false, true]) {
  it.effect(`G77: \`withLock\` is transparent for forks, scopes, references and interruption, traced: ${traced}`, () =>
    Effect.gen(function*() {
      const dlock = yield* Dlock.Dlock
      const semaphore = yield* TestEdition.makeSemaphore(1_000)
      for (const [steps, interruptAt] of programs) {
        const expected = yield* Effect.scoped(play(steps, interruptAt, (body) => semaphore.withPermits(1)(body)))
        const actual = yield* Effect.scoped(play(steps, interruptAt, (body, key) => dlock.withLock(body, key)))
        assert.deepStrictEqual(actual, expected, JSON.stringify([steps, interruptAt]))
      }
    }).pipe(
      Effect.provide(Dlock.layerMemoryOptions({ ttl: "365 days" })),
      (test) => traced ? TestEdition.traced(() => {})(test) : test,
      TestEdition.silent
    ))
}

it.effect("G77: A call that records its call site keeps the error of a job that is interrupted as it fails", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const locked = (body: Program, key: string) => Effect.provideService(Dlock.withLock(body, key), Dlock.Dlock, dlock)
    const expected = yield* Effect.scoped(play(failsWhileInterrupted, 1_000, (body) => body))
    assert.include(expected.at(-1), "failure")
    assert.deepStrictEqual(yield* Effect.scoped(play(failsWhileInterrupted, 1_000, locked)), expected)
  }).pipe(Effect.provide(Dlock.layerMemory), TestEdition.silent))
