/** Decodes the options of `fanout` and `push`, and what their functions return. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type * as Fanout from "../../../Fanout.js"
import { fromDigits } from "../../util/text.js"
import {
  adviceOn,
  cacheMillis,
  finiteMillis,
  millisMax,
  millisOrInfinity,
  millisOrZero,
  toMillis
} from "./durations.js"
import { flag, invalid, show, synchronous } from "./input.js"

/** The largest string that Redis stores by default. */
export const payloadBytesMax = 512 * 2 ** 20

/** `max` is smaller for something that is only a part of a payload. */
export const payloadBytes = (name: string, input: number, max = payloadBytesMax): number => {
  const bytes = fromDigits(input)
  if (Number.isSafeInteger(bytes) && bytes > 0 && bytes <= max) return bytes
  throw invalid(name, `an integer from 1 to ${max}`, input)
}

export interface Decoded {
  readonly ttlMillis: number
  /** The greatest age of a cached outcome that the call accepts. Without `keepOf`, also how long it caches its own. */
  readonly keepMillis: number
  readonly keepOf: Fanout.Keep<unknown, unknown> | undefined
  readonly acceptsFailure: boolean
  readonly accept: ((result: unknown) => boolean) | undefined
  readonly maxRunMillis: number
  readonly staleMillis: number
  readonly lingerMillis: number
  readonly maxPayloadBytes: number
  readonly runsAlone: boolean
  readonly localErrors: boolean
}

export type Given = Fanout.WithKeep<Fanout.AnyOptions, unknown, unknown>

/** `success: undefined` is more likely a circular import than a result without a schema. */
const areSchemas = (schema: NonNullable<Given["schema"]>, localErrors: boolean): boolean =>
  (Schema.isSchema(schema.success) || !Reflect.has(schema, "success")) &&
  (Schema.isSchema(schema.error) || localErrors && Schema.isSchema(schema.success) && schema.error === undefined)

/** Decodes the options of one call of `fanout` or `push`. */
export const decode = (
  options: Given | undefined,
  layer: Pick<Decoded, "ttlMillis" | "maxPayloadBytes" | "maxRunMillis">
): Decoded => {
  const { accept, keep, linger, maxRun, onBackendError = "fail", schema, stale, ttl } = options ?? {}
  const { localErrors: givenLocalErrors = false, maxPayloadBytes = layer.maxPayloadBytes } = options ?? {}
  if (accept !== undefined && typeof accept !== "function") throw invalid("accept", "a function of the result", accept)
  const localErrors = flag("localErrors", givenLocalErrors)
  if (schema !== undefined && !areSchemas(schema, localErrors)) {
    const expected =
      "`{ success, error }` or `{ error }`, or with `localErrors: true` also `{ success }`, each a schema"
    throw invalid("schema", expected, Object.keys(schema))
  }
  if (onBackendError !== "fail" && onBackendError !== "run") {
    throw invalid("onBackendError", `"fail" or "run"`, onBackendError)
  }
  const staleMillis = cacheMillis("stale", stale)
  if (staleMillis > 0 && keep === undefined) {
    throw new TypeError("effect-dlock: option `stale` needs the option `keep`, which says how long a result is fresh")
  }
  const keepMillis = typeof keep === "function" ? millisMax : cacheMillis("keep", keep)
  return {
    ttlMillis: ttl === undefined ? layer.ttlMillis : finiteMillis("ttl", ttl),
    keepMillis,
    keepOf: typeof keep === "function" ? synchronous("keep", keep) : undefined,
    acceptsFailure: typeof keep === "function" && (!localErrors || schema?.error !== undefined),
    accept: accept && synchronous("accept", accept),
    maxRunMillis: maxRun === undefined ? layer.maxRunMillis : millisOrInfinity("maxRun", maxRun),
    staleMillis: keepMillis > 0 ? staleMillis : 0,
    lingerMillis: millisOrZero("linger", linger),
    maxPayloadBytes: payloadBytes("maxPayloadBytes", maxPayloadBytes),
    runsAlone: onBackendError === "run",
    localErrors
  }
}

/** Decodes what `accept` has returned. A promise would count as true. */
export const isAccepted = (input: unknown): boolean => {
  if (!Predicate.isPromiseLike(input) && !Effect.isEffect(input)) return Boolean(input)
  throw new TypeError("effect-dlock: option `accept` must return true or false, not a promise or an effect")
}

/** Decodes what a function `keep` has returned. That is computed from data, so any length is valid. */
export const keepResultMillis = (input: Duration.Input | undefined): number => {
  const millis = input === undefined ? 0 : toMillis(input)
  if (millis !== undefined) return Math.max(0, Math.min(millis, millisMax))
  throw new TypeError(
    `effect-dlock: the function \`keep\` must return a duration or undefined, not ${show(input)}${adviceOn(input)}`
  )
}
