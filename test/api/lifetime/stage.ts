/** Two processes in virtual time, and a record of what their work did. */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import { World } from "./search.js"

const describeEnd = (exit: Exit.Exit<unknown, unknown>): string => {
  if (Exit.isSuccess(exit)) return "succeeds"
  if (Cause.hasInterruptsOnly(exit.cause)) return "is interrupted"
  const [error] = Edition.errorsIn(exit.cause)
  return error instanceof Dlock.LockLostError ? `fails with ${error.reason}` : Cause.pretty(exit.cause)
}

export const makeStage = async () => {
  const world = new World()
  const layer = await world.run(Scope.make())
  const [a, b] = [await world.process("a", layer), await world.process("b")]
  const events: Array<string> = []
  const note = (event: string) => Effect.sync(() => void events.push(event))
  /** Notes how the effect ends, if its fiber goes on. */
  const noteEnd = <R>(name: string, effect: Effect.Effect<unknown, unknown, R>) =>
    Effect.flatMap(Effect.exit(effect), (exit) => note(`${name} ${describeEnd(exit)}`))
  return {
    world,
    a,
    b,
    events,
    note,
    noteEnd,
    closeLayer: Scope.close(layer, Exit.void),
    /** Runs until it is interrupted, and then takes that long to clean up. */
    work: (name: string, cleanupMillis = 50) =>
      Effect.onInterrupt(Effect.never, () => Effect.delay(note(`${name} stops`), cleanupMillis)),
    /** Runs the program in a scope and a fiber of its own, for the first 100 ms. */
    start: async (program: Effect.Effect<unknown, unknown, Scope.Scope>) => {
      const fiber = world.fork(noteEnd("scope", Effect.scoped(program)))
      await world.elapse(100)
      return fiber
    },
    /** The other process waits for the key "k". */
    queueNext: async () => {
      world.fork(b.withLock(note("next starts"), "k"))
      await world.elapse(10)
    },
    /** Starts the effect, and lets time pass. */
    play: async (effect: Effect.Effect<unknown, unknown>, millis: number) => {
      world.fork(effect)
      await world.elapse(millis)
    }
  }
}

export type Stage = Awaited<ReturnType<typeof makeStage>>
