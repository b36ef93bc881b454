/** Decodes the options that only a layer has. */
import * as Duration from "effect/Duration"
import type * as Dlock from "../../../Dlock.js"
import * as Key from "../../port/key.js"
import type { Replicas } from "../../redis/leases/replicas.js"
import { fromDigits } from "../../util/text.js"
import { finiteMillis, isNegative, millisOrInfinity, waitMillisOf } from "./durations.js"
import { invalid, isObject, isWellFormed, show } from "./input.js"
import type { LockLimits } from "./lock.js"
import { timeoutsPerTtl } from "./lock.js"

export const prefix = (input: unknown): string => {
  if (isWellFormed(input) && !Key.isTooLong(input)) return input
  throw invalid("prefix", `a string of well-formed Unicode, at most ${Key.maxBytes} bytes long`, input)
}

export const replicas = (input: Dlock.Options["replicas"], ttlMillis: number): Replicas | undefined => {
  if (input === undefined) return undefined
  const [count, timeout] = [fromDigits(input.count), input.timeout]
  if (!Number.isSafeInteger(count) || count < 1) throw invalid("replicas.count", "an integer of at least 1", count)
  const timeoutMillis = finiteMillis("replicas.timeout", timeout)
  if (timeoutsPerTtl * timeoutMillis < ttlMillis) return { count, timeoutMillis }
  throw invalid("replicas.timeout", `less than a third of \`ttl\` (${show(Duration.millis(ttlMillis))})`, timeout)
}

export const lockLimits = (input: Dlock.Options["lockLimits"] = {}): LockLimits => {
  if (!isObject(input) || Duration.isDuration(input)) {
    throw invalid("lockLimits", "an object such as `{ wait, maxHold }`", input)
  }
  const { maxHold, wait } = input
  // Elsewhere, -1 often means no limit. Here it would keep every call from waiting.
  if (isNegative(wait)) throw invalid("lockLimits.wait", "at least 0, or `Infinity`", wait)
  return {
    waitMillis: wait === undefined ? undefined : waitMillisOf("lockLimits.wait", wait),
    maxHoldMillis: maxHold === undefined ? undefined : millisOrInfinity("lockLimits.maxHold", maxHold)
  }
}

export const waitUntil = (input: Dlock.Options["waitUntil"]): Dlock.Options["waitUntil"] => {
  if (input === undefined || typeof input === "function") return input
  throw invalid("waitUntil", "a function", input)
}
