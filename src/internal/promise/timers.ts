/**
 * Makes the library follow fake timers, such as those of Jest and Vitest. Effect calls the present `setTimeout`, but
 * reads the clock that it found when it was loaded, and Effect 4 needs `setImmediate` to run its fibers at all.
 */
/* eslint-disable no-restricted-properties, no-restricted-globals -- This file gives Effect its clock. */
import * as Edition from "#edition"
import * as Layer from "effect/Layer"

/** Reads the present `process.hrtime`. It does not jump when that is replaced. */
const makeClock = (): () => bigint => {
  let source = process.hrtime
  let offset = 0n
  return () => {
    if (process.hrtime !== source) {
      offset += source.bigint() - process.hrtime.bigint()
      source = process.hrtime
    }
    return source.bigint() + offset
  }
}

const realImmediate = setImmediate

/** After that many microtasks, the event loop gets a turn. */
const inARowMax = 256

let inARow = 0

/** Uses a promise, because fake timers can replace `queueMicrotask` too. */
const soon = (run: () => void): void => {
  if (inARow++ === 0) realImmediate(() => inARow = 0)
  if (inARow > inARowMax) realImmediate(run)
  else void Promise.resolve().then(run)
}

export const layer: Layer.Layer<never> = Layer.suspend(() => Edition.layerTimers(makeClock(), soon))
