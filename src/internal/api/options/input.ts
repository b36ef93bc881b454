/** What all options share. An invalid option is a programming error, so the files of this folder throw a `TypeError`. */
import * as Duration from "effect/Duration"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import { escaped, excerpt } from "../../util/listed.js"
import { fromDigits } from "../../util/text.js"

export const invalid = (name: string, expected: string, got: unknown): TypeError =>
  new TypeError(`effect-dlock: option \`${name}\` must be ${expected}, not ${show(got)}`)

export const show = (value: unknown): string => escaped(excerpt(toText(value)))

const toText = (value: unknown): string =>
  Duration.isDuration(value)
    ? Duration.format(value)
    : Predicate.isPromiseLike(value)
    ? "a promise"
    // JSON has no `NaN`, and would show `null`.
    : typeof value === "number"
    ? String(value)
    : Result.getOrElse(Result.try(() => JSON.stringify(value) ?? String(value)), () => typeof value)

export const isObject = (input: unknown): boolean =>
  typeof input === "object" && input !== null && !Array.isArray(input)

/** Anything else would look like no options. */
export const checkObject = (options: unknown, example: string): void => {
  if (isObject(options)) return
  throw new TypeError(`effect-dlock: the options must be an object such as \`${example}\`, not ${show(options)}`)
}

/** UTF-8 cannot encode lone surrogates, so they would change on the way. */
export const isWellFormed = (input: unknown): input is string => typeof input === "string" && input.isWellFormed()

export const flag = (name: string, input: unknown): boolean => {
  if (typeof input === "boolean") return input
  const text = typeof input === "string" && input.trim().toLowerCase()
  if (text === "true" || text === "false") return text === "true"
  throw invalid(name, "true or false", input)
}

/** A whole number that may be 0. */
export const count = (name: string, input: unknown): number => {
  const number = fromDigits(input)
  if (typeof number === "number" && Number.isSafeInteger(number) && number >= 0) return number
  throw invalid(name, "an integer of at least 0", input)
}

/** The result of an `async` function is a promise, which would never be what the option needs. */
export const synchronous = <F extends object>(name: string, input: F): F => {
  if (Reflect.get(input, Symbol.toStringTag) !== "AsyncFunction") return input
  throw new TypeError(`effect-dlock: option \`${name}\` must be a synchronous function, not an \`async\` one`)
}
