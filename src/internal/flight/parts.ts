/**
 * The parts of a stream, each as the payload of a list of one. They are compared as text, which no viewer can change, and
 * the viewers of a process share all work but the decoding of their own copies.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { FanoutError } from "../../DlockError.js"
import { stacklessError } from "../port/errors.js"
import type { JobExit } from "./flightMachine.js"
import { nextTurn } from "./pacedCopy.js"
import { lengthOf, toPayload } from "./payload.js"
import { fromTagged } from "./tagged.js"

export type Parts = ReadonlyArray<string>

const [head, tail] = [`["success",[`, "]]"]

/** What each part has beyond its share in the payload of all. */
export const envelopeLength = head.length + tail.length - ",".length

/** The value of a success, without a schema. */
const valueOf = (payload: string): unknown => {
  const [kind, json]: ReadonlyArray<unknown> = JSON.parse(payload.slice(0, lengthOf(payload)))
  return kind === "tagged" ? fromTagged(json) : json
}

/** The payload of the list of all. */
export const join = (parts: Parts): string =>
  parts.every((part) => part.startsWith(head))
    ? head + parts.map((part) => part.slice(head.length, -tail.length)).join(",") + tail
    : toPayload("success", parts.flatMap(valueOf), false)

/** Encoding these takes some milliseconds. The event loop then needs a turn, so that leases are renewed. */
export const partsPerTurn = 1_024

const splits = new WeakMap<object, readonly [values: unknown, parts: Array<string>]>()

/** The parts of a successful outcome, which may be that of a plain `fanout`. In each turn, one viewer adds some. */
export const split = (id: string, outcome: JobExit, seen = 0): Effect.Effect<Parts, FanoutError> => {
  const parse = () => Result.getOrUndefined(Result.try(() => valueOf(outcome.payload)))
  const [values, parts] = splits.getOrInsertComputed(outcome, () => [parse(), []])
  if (!Array.isArray(values)) {
    return Effect.fail(new FanoutError({ id, reason: "Decode", cause: stacklessError("it is not a list of parts") }))
  }
  const next = parts.length === seen ? values.slice(seen, seen + partsPerTurn) : []
  const count = parts.push(...next.map((value) => toPayload("success", [value], false)))
  return count === values.length ? Effect.succeed(parts) : Effect.flatMap(nextTurn, () => split(id, outcome, count))
}

const compared = new WeakMap<Parts, WeakMap<Parts, number>>()

/** How many parts at their beginning are equal. Both may have grown since the last call, but not changed. */
export const commonLength = (first: Parts, second: Parts): number => {
  if (first === second) return first.length
  const known = compared.getOrInsertComputed(second, () => new WeakMap())
  let count = known.get(first) ?? 0
  while (count < first.length && first[count] === second[count]) count++
  known.set(first, count)
  return count
}
