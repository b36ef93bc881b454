/**
 * Makes the library follow fake timers, such as those of Jest and Vitest. Effect calls the present `setTimeout`, but
 * reads the clock that it found when it was loaded, and Effect 4 needs `setImmediate` to run its fibers at all.
 */
/* eslint-disable no-restricted-properties, no-restricted-globals -- This file gives Effect its clock. */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { detached } from "../runtime/background.js"
import { afterTurn } from "../runtime/eventLoop.js"
import { timerMillisMax } from "../timing/clock.js"

/** A monotonic clock. When a read finds that a test has swapped `hrtime`, it re-arms pending sleeps on the new timers. */
class FollowingClock {
  #hrtime = process.hrtime
  #offset = 0n
  #last = 0n
  /** Each function sets a new timer for one sleep. */
  readonly #sleeps = new Set<() => void>()

  readonly nanos = (): bigint => {
    const now = this.#hrtime.bigint() + this.#offset
    // `clearAllTimers` rewinds a fake clock.
    const wasReset = now < this.#last
    if (!wasReset) this.#last = now
    if (wasReset || process.hrtime !== this.#hrtime) {
      this.#hrtime = process.hrtime
      this.#offset = this.#last - process.hrtime.bigint()
      for (const rearm of this.#sleeps) detached(rearm)
    }
    return this.#last
  }

  /** Undefined for a duration that a single timer cannot count. */
  readonly sleep = (duration: Duration.Duration): Effect.Effect<void> | undefined => {
    const millis = Duration.toMillis(duration)
    if (millis <= 0 || millis > timerMillisMax) return undefined
    return Edition.callback((resume) => Effect.sync(this.#after(millis, () => resume(Effect.void))))
  }

  /** The first timer to fire ends the sleep. Earlier ones stay, because a real one must still renew a real lease. */
  #after(millis: number, wake: () => void): () => void {
    const startedAt = this.nanos()
    const timers: Array<{ readonly handle: NodeJS.Timeout; readonly clear: typeof clearTimeout }> = []
    const arm = () => {
      const handle = setTimeout(() => {
        cancel()
        wake()
      }, Math.max(0, Math.ceil(millis - Number(this.#last - startedAt) / 1e6)))
      timers.push({ handle, clear: clearTimeout })
    }
    const cancel = () => {
      this.#sleeps.delete(arm)
      for (const { clear, handle } of timers) clear(handle)
    }
    this.#sleeps.add(arm)
    arm()
    return cancel
  }
}

/** After that many microtasks, the event loop gets a turn. */
const inARowMax = 256

let inARow = 0

/** Uses a promise, because fake timers can replace `queueMicrotask` too. */
const soon = (run: () => void): void => {
  if (inARow++ === 0) afterTurn(() => inARow = 0)
  if (inARow > inARowMax) afterTurn(run)
  else void Promise.resolve().then(run)
}

export const layer: Layer.Layer<never> = Layer.suspend(() => Edition.layerTimers(new FollowingClock(), soon))
