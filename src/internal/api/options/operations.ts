/** Decodes the options of the functions that list, inspect and release keys. */
import type * as Operations from "../../../Operations.js"
import * as Key from "../../port/key.js"
import { checkObject, invalid, show } from "./input.js"

const oneOf = (kinds: ReadonlyArray<string>): string => `one of ${kinds.map(show).join(", ")}`

export const kind = <K extends Key.Kind>(input: K, kinds: ReadonlyArray<K>): K => {
  if (kinds.includes(input)) return input
  throw invalid("kind", oneOf(kinds), input)
}

/** The holder to release. Only `undefined` stands for all holders. */
export const fencingToken = (options: Operations.ReleaseOptions = {}): number | undefined => {
  checkObject(options, "{ fencingToken }")
  const { fencingToken } = options
  if (fencingToken === undefined || Number.isSafeInteger(fencingToken)) return fencingToken
  throw invalid("fencingToken", "a safe integer, as `inspect` shows it", fencingToken)
}

export const decodeList = (
  options: Operations.ListOptions
): { readonly kinds: ReadonlyArray<Key.Kind>; readonly startsWith: string } => {
  checkObject(options, "{ startsWith }")
  const { kinds = Key.kinds, startsWith = "" } = options
  if (typeof startsWith !== "string") throw invalid("startsWith", "a string", startsWith)
  if (Array.isArray(kinds) && kinds.every(Key.isKind)) return { kinds, startsWith }
  throw invalid("kinds", `a list in which each item is ${oneOf(Key.kinds)}`, kinds)
}
