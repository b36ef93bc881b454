/** Which responses a shared cache can store, how long, and how old they are: RFC 9111, sections 3, 4.2 and 5.2. */

type Headers = Readonly<Record<string, string>>

/** The directives of `Cache-Control`, by lower-case name. The first of several with the same name counts. */
export const directivesOf = (headers: Headers): ReadonlyMap<string, string> => {
  const directives = new Map<string, string>()
  const all = headers["cache-control"]?.toLowerCase().matchAll(/([^\s,="]+)(?:=(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*)))?/g)
  for (const [, name = "", quoted, token = ""] of all ?? []) {
    directives.getOrInsert(name, quoted ?? token)
  }
  return directives
}

/** Undefined if the text is not a number of seconds. */
const toMillis = (seconds: string | undefined): number | undefined =>
  seconds !== undefined && /^\d+$/.test(seconds) ? Math.min(Number(seconds), 2 ** 31) * 1_000 : undefined

/** Reads a date in any of the three formats of HTTP, all in GMT. Undefined for anything else. */
const readDate = (text: string | undefined): number | undefined => {
  if (text === undefined || !/^\w{3,9},? [\w -]+ \d\d:\d\d:\d\d (GMT|\d{4})$/.test(text)) return undefined
  const millis = Date.parse(text.endsWith("GMT") ? text : `${text} GMT`)
  return Number.isNaN(millis) ? undefined : millis
}

/** A complete response. Times are by the wall clock. */
export interface Received {
  readonly status: number
  readonly headers: Headers
  /** When the request was sent. */
  readonly requestedAt: number
  /** When the response was complete. */
  readonly at: number
}

/** The headers, with the date at which the response was created. */
export const dated = ({ at, headers }: Pick<Received, "at" | "headers">): Headers =>
  readDate(headers["date"]) === undefined ? { ...headers, date: new Date(at).toUTCString() } : headers

/** Section 4.2.3. A date has whole seconds, so fractions of a second do not count as age. */
export const ageMillisOf = ({ at, headers, requestedAt }: Received): number => {
  const date = readDate(headers["date"])
  const apparent = date === undefined ? 0 : Math.floor(at / 1_000) * 1_000 - date
  // If there are several ages, the first counts.
  const age = toMillis(headers["age"]?.split(",")[0]?.trim())
  return Math.max(0, apparent, (age ?? 0) + at - requestedAt)
}

/** Section 4.2.1. Infinite if the response does not specify it. 0 if it is invalid. */
const lifetimeMillisOf = (directives: ReadonlyMap<string, string>, { at, headers }: Received): number => {
  for (const name of ["s-maxage", "max-age"]) {
    if (directives.has(name)) return toMillis(directives.get(name)) ?? 0
  }
  const expires = headers["expires"]
  return expires === undefined ? Infinity : (readDate(expires) ?? 0) - (readDate(headers["date"]) ?? at)
}

/** Statuses that a cache can store by default (RFC 9110, section 15.1), if the responses are complete. */
const cacheable = new Set([200, 203, 204, 300, 301, 308, 404, 405, 410, 414])

export const isCacheable = (status: number): boolean => cacheable.has(status)

const forbidding = ["no-store", "private", "no-cache"]

/** These allow a shared cache to store a response to a request with `Authorization` (section 3.5). */
const allowing = ["public", "must-revalidate", "s-maxage"]

/** How long a shared cache can store the response: while it is fresh, up to `maxMillis`. 0 for not at all. */
export const storableMillis = (request: Headers, response: Received, maxMillis: number): number => {
  const directives = directivesOf(response.headers)
  const isForbidden = !isCacheable(response.status) || forbidding.some((name) => directives.has(name)) ||
    request["authorization"] !== undefined && !allowing.some((name) => directives.has(name))
  if (isForbidden) return 0
  return Math.max(0, Math.min(maxMillis, lifetimeMillisOf(directives, response) - ageMillisOf(response)))
}

/** Whether the request refuses responses from a cache. */
export const wantsFresh = (request: Headers): boolean => {
  const directives = directivesOf(request)
  return directives.has("no-cache") || toMillis(directives.get("max-age")) === 0
}

/** Whether the request accepts a stored response of that age, which stays fresh for `freshMillis` (section 5.2.1). */
export const accepts = (request: Headers, ageMillis: number, freshMillis: number): boolean => {
  const directives = directivesOf(request)
  const maxAge = toMillis(directives.get("max-age")) ?? Infinity
  return ageMillis <= maxAge && freshMillis >= (toMillis(directives.get("min-fresh")) ?? 0)
}
