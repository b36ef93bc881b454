/**
 * The parts of a stream, each as the payload of a list of one. They are compared as text, which no viewer can change, and
 * the viewers of a process share all work but the decoding of their own copies.
 */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { FanoutError } from "../../DlockError.js"
import { stacklessError } from "../port/errors.js"
import type { JobExit } from "./flightMachine.js"
import type { Schemas } from "./payload.js"
import { lengthOf, toPayload, toTaggedPayload } from "./payload.js"
import { fromTagged } from "./tagged.js"

export type Parts = ReadonlyArray<string>

const head = `["success",[`
const taggedHead = `["tagged",["Array",`
const tail = "]]"

/** Callers with the same schema share the decoding of an outcome. */
const lists = new WeakMap<Edition.AnyCodec, Edition.AnyCodec>()

/** The schemas of all parts, from those of one. `fanout` rejects a `success` that is no schema. */
export const ofList = (schemas: Schemas | undefined): Schemas | undefined => {
  const part = schemas?.success
  if (part === undefined || !Schema.isSchema(part)) return schemas
  return { ...schemas, success: lists.getOrInsertComputed(part, () => Schema.Array(part)) }
}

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

/** A successful outcome, with its parts before any schema. */
export interface Whole {
  readonly payload: string
  readonly values: ReadonlyArray<unknown>
}

const wholes = new WeakMap<object, Whole>()

/** The outcome may be that of a plain `fanout`. `parsed` is its value without a schema, if that is known already. */
export const wholeOf = (id: string, outcome: JobExit, parsed: unknown): Effect.Effect<Whole, FanoutError> => {
  const { payload } = outcome
  const values = wholes.get(outcome)?.values ?? parsed ?? Result.getOrUndefined(Result.try(() => valueOf(payload)))
  return Array.isArray(values)
    ? Effect.succeed(wholes.getOrInsert(outcome, { payload, values }))
    : Effect.fail(new FanoutError({ id, reason: "Decode", cause: stacklessError("it is not a list of parts") }))
}

const compared = new WeakMap<Parts | Whole, WeakMap<Parts, number>>()

/** How many parts at their beginning are equal. Both may have grown since the last call, but not changed. */
export const commonLength = (first: Parts, second: Parts): number => {
  if (first === second) return first.length
  const known = compared.getOrInsertComputed(second, () => new WeakMap())
  let count = known.get(first) ?? 0
  while (count < first.length && first[count] === second[count]) count++
  known.set(first, count)
  return count
}

/** How many of these parts are at the beginning of the outcome. They no longer grow. */
export const lengthIn = (whole: Whole, parts: Parts): number => {
  if (parts.length === 0) return 0
  const known = compared.getOrInsertComputed(whole, () => new WeakMap())
  return known.getOrInsertComputed(parts, () => countIn(whole.payload, parts))
}

const countIn = (payload: string, parts: Parts): number => {
  const start = payload.startsWith(head) ? head : taggedHead
  let at = start.length

  /** Moves past the part if it is the next item of the payload. */
  const skip = (part: string): boolean => {
    const item = part.slice(start.length, -tail.length)
    const end = at + item.length
    // A number can be the beginning of another.
    const isNext = part.startsWith(start) && payload.startsWith(item, at) && /^[,\]]$/.test(payload.charAt(end))
    if (isNext) at = end + 1
    return isNext
  }

  // If any part is tagged, `join` encodes all of them a second time, which can give another text than the first.
  const encodeAgain = (part: string): string =>
    start === head ? toPayload("success", valueOf(part), false) : toTaggedPayload(valueOf(part))

  const first = parts.findIndex((part) => !skip(part) && !skip(encodeAgain(part)))
  return first === -1 ? parts.length : first
}
