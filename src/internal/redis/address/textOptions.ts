/** Options of ioredis that arrive as text, as they do from the environment. A text that works keeps its meaning. */
import { excerpt, inQuotes } from "../../util/listed.js"
import { fromDigits } from "../../util/text.js"
import type { ClientOptions } from "../driver/clients.js"
import { refuse } from "./url.js"
import { asksForTls } from "./urlQuery.js"

export const withNumbers = (given: ClientOptions): ClientOptions => {
  const options = { ...given }
  for (const name of ["port", "db", "connectTimeout"] as const) {
    const value = given[name]
    if (value !== undefined) options[name] = fromDigits(value)
  }
  return options
}

/** With these values, a callback of the socket would throw, which ends the process. */
export const rejectFatalValues = (options: ClientOptions): void => {
  const { connectTimeout } = options
  if (connectTimeout && !(Number.isFinite(connectTimeout) && connectTimeout > 0)) {
    refuse("connectTimeout", "be a number of milliseconds without a unit, such as 3000")
  }
  // A falsy value turns a strategy off.
  for (const name of ["retryStrategy", "reconnectOnError", "sentinelReconnectStrategy"] as const) {
    if (options[name] && typeof options[name] !== "function") refuse(name, "be a function")
  }
}

/** To ioredis, any text turns TLS on. Turning it off here could send the password in plaintext. */
export const tlsWarningsOf = (name: string, value: unknown): ReadonlyArray<string> =>
  typeof value !== "string" || value === "" || asksForTls(`tls=${value.trim()}`) ? [] : [
    `The option \`${name}\` is the text ${inQuotes(excerpt(value))}, but any text turns TLS on. Pass ` +
    "`undefined` for a server without TLS, or `{}` for one with it"
  ]
