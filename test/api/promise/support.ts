/** Processes that use `DlockPromise`, and jobs that end when the test says so. */
import { assert, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { memory, redis, untilFollowers, untilWaiting } from "../../support/processes.js"

export interface Setup {
  readonly a: DlockPromise.Instance
  readonly b: DlockPromise.Instance
  readonly key: string
  /** A third process, which watches and takes locks away. */
  readonly operator: Dlock.Service
  readonly waiting: (count: number, kind?: Dlock.Kind) => Promise<void>
  readonly following: (count: number) => Promise<void>
}

/** Runs the test in memory and on Redis. */
export const test = (name: string, run: (setup: Setup) => Promise<void>): void => {
  for (const world of [memory, redis]) {
    it.live(`${name} (${world.name})`, () => Effect.flatMap(setUp(world), (setup) => Effect.promise(() => run(setup))))
  }
}

const setUp = ({ makeServer }: World) =>
  Effect.gen(function*() {
    const start = yield* makeServer
    const locks = Effect.map(start, ({ dlock }) => DlockPromise.make(Layer.succeed(Dlock.Dlock, dlock)))
    const [key, { dlock: operator }] = [randomUUID(), yield* start]
    return {
      a: yield* locks,
      b: yield* locks,
      key,
      operator,
      waiting: (count, kind) => Effect.runPromise(untilWaiting(operator, key, count, kind)),
      following: (count) => Effect.runPromise(untilFollowers(operator, key, count))
    } satisfies Setup
  })

/** A job that ignores its signal, and runs until the test settles it. */
export const manualJob = <A = void>() => {
  let onStart: (signal: AbortSignal) => void
  let settle: (outcome: Promise<A>) => void
  const started = new Promise<AbortSignal>((resolve) => onStart = resolve)
  const outcome = new Promise<A>((resolve) => settle = resolve)
  return {
    run: ({ signal }: { readonly signal: AbortSignal }) => {
      onStart(signal)
      return outcome
    },
    started,
    resolve: (value: A) => settle(Promise.resolve(value)),
    reject: (error: unknown) => settle(Promise.reject(error))
  }
}

export const untilAborted = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => signal.aborted ? resolve() : signal.addEventListener("abort", () => resolve()))

export const rejectionOf = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then((value) => assert.fail(`resolved with ${String(value)}`), (error: unknown) => error)

export const isHeld = async (locks: DlockPromise.Instance, key: string): Promise<boolean> =>
  !(await locks.withLockIfAvailable(key, () => {})).acquired
