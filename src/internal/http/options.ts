/** Decodes the options that only `HttpFanout` has. */
import { invalid } from "../api/options/input.js"

/** The option `key` of a client or a server. */
export const requestKey = <F>(name: string, input: F | undefined): F | undefined => {
  if (input === undefined || typeof input === "function") return input
  throw invalid(name, "a function of the request", input)
}

/** Names of headers, and patterns for them. */
export const headerNames = (name: string, input: ReadonlyArray<string | RegExp>): ReadonlyArray<string | RegExp> => {
  if (Array.isArray(input) && input.every((one) => typeof one === "string" || one instanceof RegExp)) return input
  throw invalid(name, "a list of header names or patterns", input)
}
