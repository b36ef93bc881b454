/**
 * What a handler hides from the access log and the server span. A request that gets the response of another never
 * reaches its own handler, so this travels with the response.
 */
import * as Schema from "effect/Schema"

/** A name, or the source and the flags of a pattern. */
const Names = Schema.Array(Schema.Union([Schema.String, Schema.Tuple([Schema.String, Schema.String])]))

export const Redaction = Schema.Struct({
  loggerDisabled: Schema.optionalKey(Schema.Boolean),
  /** The path as it can be shown. */
  path: Schema.optionalKey(Schema.String),
  urlParams: Schema.optionalKey(Names),
  headers: Schema.optionalKey(Names)
})

export type Redaction = typeof Redaction.Type

/** For a request that ends before anyone knows which of its parts are secret. */
export const everything: Redaction = { path: "/REDACTED", urlParams: [[".", "s"]], headers: [[".", "s"]] }

export const fromNames = (names: ReadonlyArray<string | RegExp>): typeof Names.Type =>
  names.map((name) => typeof name === "string" ? name : [name.source, name.flags])

export const toNames = (names: typeof Names.Type): ReadonlyArray<string | RegExp> =>
  names.map((name) => typeof name === "string" ? name : new RegExp(...name))
