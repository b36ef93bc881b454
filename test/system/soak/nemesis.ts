/**
 * Deals faults from two decks, one for Redis and one for processes and networks. The seed determines the order.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as Random from "../../simulation/random.js"
import { monotonicMicros } from "../../support/workers.js"
import type { World } from "./deployment.js"
import { during, ttl } from "./deployment.js"

/** The extra time that a slow machine gets to reach the required counts, in milliseconds. */
const patience = 60_000

/** Deals every card once in random order, then starts again. */
const deck = (cards: ReadonlyArray<string>, seed: number): () => string => {
  const random = Random.make(seed)
  let left: Array<string> = []
  return () => {
    if (left.length === 0) left = [...cards]
    return left.splice(random.index(left.length), 1)[0]!
  }
}

/** Injects faults until `millis` have passed and `isEnough` holds. Completes when the last fault has ended. */
export const injectFaults = (
  world: World,
  millis: number,
  isEnough: () => boolean
): Effect.Effect<void, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { random, servers: { primaries, processFaults, serverFaults } } = world
    const endsAt = monotonicMicros() + 1_000 * millis
    const isOver = () => monotonicMicros() > endsAt && (isEnough() || monotonicMicros() > endsAt + 1_000 * patience)
    const nextServer = deck(Object.keys(serverFaults), random.index(2 ** 31))
    const nextProcess = deck(Object.keys(processFaults), random.index(2 ** 31))
    const running: Array<Fiber.Fiber<unknown>> = []

    const onServer = Effect.suspend(() => {
      const kind = nextServer()
      return Effect.andThen(
        during(world, kind, serverFaults[kind]!(world, random.pick(primaries()))),
        Effect.sleep(random.between(0.2, 1.2) * ttl)
      )
    })
    const onProcess = Effect.gen(function*() {
      const well = world.processes.filter(({ hasExited, isWell }) => isWell && !hasExited)
      // Keep one process healthy, so that the round makes progress.
      if (well.length >= 2 && !world.isCalm) {
        const kind = nextProcess()
        const process = random.pick(well)
        process.isWell = false
        const fault = Effect.ensuring(
          during(world, kind, processFaults[kind]!(world, process), process.name),
          Effect.sync(() => {
            process.isWell = process.diedAt === undefined
          })
        )
        running.push(yield* Effect.forkScoped(fault))
      }
      yield* Effect.sleep(random.between(0.2, 1) * ttl)
    })
    yield* Effect.all([Effect.repeat(onServer, { until: isOver }), Effect.repeat(onProcess, { until: isOver })], {
      concurrency: 2
    })
    yield* Fiber.joinAll(running)
  })
