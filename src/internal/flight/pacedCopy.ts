/**
 * Spreads the copies of a large result over turns of the event loop. Its callers get it at the same time, so all
 * copies would otherwise be in memory before the first caller could drop its own, and no lease would be renewed
 * meanwhile.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { hasFakeTimers, waitForTurn } from "../runtime/eventLoop.js"
import { copyOf, isNested, measuredCopyOf } from "./copy.js"

/** Copying this many values costs about as much as the rest of a call, so such a result never waits. */
const smallSizeMax = 256

/**
 * Copying this many values takes some tens of milliseconds. With less, callers in a loop would drift apart, and share
 * fewer runs.
 */
const sizePerTurn = 1_000_000

interface Pace {
  readonly copiesPerTurn: number
  callers: number
  /** The turn of the latest caller, until it has come. */
  turn?: Promise<void> | undefined
}

const paces = new WeakMap<object, Pace>()

/** Such a clock would run ahead of the turns, and callers would time out. `TestClock` shows itself by its date. */
const isClockFake = Effect.map(
  Clock.currentTimeMillis,
  // eslint-disable-next-line no-restricted-properties -- It is only compared with Effect's.
  (now) => hasFakeTimers() || Math.abs(now - Date.now()) > 1_000
)

/** Gives the event loop a turn. */
export const nextTurn: Effect.Effect<void> = Effect.flatMap(
  isClockFake,
  (isFake) => isFake ? Effect.void : Effect.promise(waitForTurn)
)

/** The first caller of a result never waits, and its copy tells the size. */
export const pacedCopyOf = <A>(result: A): Effect.Effect<A> => {
  if (!isNested(result)) return Effect.succeed(result)
  const pace = paces.get(result)
  if (pace === undefined) {
    const { copy, size } = measuredCopyOf(result)
    if (size <= smallSizeMax) return Effect.succeed(copy)
    return Effect.map(isClockFake, (isFake) => {
      if (!isFake) paces.set(result, { copiesPerTurn: Math.ceil(sizePerTurn / size), callers: 1 })
      return copy
    })
  }
  if (pace.callers++ % pace.copiesPerTurn === 0) addTurn(pace)
  const { turn } = pace
  return Effect.map(turn === undefined ? Effect.void : Effect.promise(() => turn), () => copyOf(result))
}

const addTurn = (pace: Pace): void => {
  const turn = (pace.turn ?? Promise.resolve()).then(waitForTurn)
  pace.turn = turn
  // Later hits of a known outcome have the same result, and need not wait.
  void turn.then(() => pace.turn === turn && (pace.turn = undefined))
}
