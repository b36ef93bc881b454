/** A ticket as JSON text, which the Effect API can read and write too. */
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import type { Ticket } from "../../Ticket.js"
import { schema } from "../api/ticket.js"
import { parseJson } from "../util/values.js"

export const encode = (ticket: Ticket): string => JSON.stringify(Schema.encodeSync(schema)(ticket))

/** The errors of JSON and of the schema are dropped, because they quote the secret. */
export const decode = (text: unknown): Ticket => {
  const json = typeof text === "string" ? parseJson(text) : Option.none()
  const ticket = Option.getOrUndefined(Option.flatMap(json, Schema.decodeUnknownOption(schema)))
  if (ticket !== undefined && Redacted.value(ticket.token) !== "") return ticket
  throw new TypeError("effect-dlock: `adopt` needs the text that `handOver` has returned, unchanged")
}
