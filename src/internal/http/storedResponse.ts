/**
 * The outcome of a request for all callers, and the rules for responses that cannot be shared.
 *
 * A response that can be stored is a success of the flight, and everything else is a failure, because only successes
 * are cached.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { messageOf } from "../diagnostics/foreignErrors.js"
import { directivesOf, isCacheable } from "./freshness.js"
import { Redaction } from "./redaction.js"
import { conditions, type FlightId, listed, valueOf } from "./request.js"

/** An error with its chain of causes. */
interface Cause {
  readonly name: string
  readonly message: string
  readonly code?: string
  readonly cause?: Cause
}

const Cause: Schema.Codec<Cause> = Schema.Struct({
  name: Schema.String,
  message: Schema.String,
  code: Schema.optionalKey(Schema.String),
  cause: Schema.optionalKey(Schema.suspend((): Schema.Codec<Cause> => Cause))
})

/** What redirects have changed in the url. The rest of it can be a secret, and each caller has its own. */
const Move = Schema.Struct({ origin: Schema.optionalKey(Schema.String), hasSlash: Schema.optionalKey(Schema.Boolean) })

export type Move = typeof Move.Type

export const StoredResponse = Schema.TaggedStruct("Response", {
  status: Schema.Int,
  statusText: Schema.optionalKey(Schema.String),
  headers: Schema.Array(Schema.Tuple([Schema.String, Schema.String])),
  /** `null` for no body, which differs from an empty one. */
  body: Schema.NullOr(Schema.Uint8ArrayFromBase64),
  /** The request headers that the response depends on and the id does not contain. */
  vary: Schema.Array(Schema.Tuple([Schema.String, Schema.NullOr(Schema.String)])),
  /** Releases before 4.21 ignore it. */
  move: Schema.optionalKey(Move),
  /** Whether the handler was about to send the response itself. */
  served: Schema.optionalKey(Schema.Boolean),
  redaction: Schema.optionalKey(Redaction),
  /** What the cache needs. Before 4.13, only responses that can be stored have it. See `cache.ts`. */
  stored: Schema.optionalKey(Schema.Struct({
    /** When the response was complete, by the wall clock, and its age then. */
    at: Schema.Number,
    ageMillis: Schema.Number,
    /** How long the response can be sent after that. 0 if it cannot be stored. */
    keepMillis: Schema.Number,
    /** The id of the url's cache generation, and its value before the request. Releases share these field names. */
    mark: Schema.String,
    since: Schema.String
  }))
})

export type StoredResponse = typeof StoredResponse.Type

const errorDetails = {
  description: Schema.optionalKey(Schema.String),
  cause: Schema.optionalKey(Cause)
}

export const HttpOutcome = Schema.Union([
  StoredResponse,
  Schema.TaggedStruct("RequestError", {
    reason: Schema.Literals(["Transport", "Encode", "InvalidUrl"]),
    ...errorDetails
  }),
  Schema.TaggedStruct("ResponseError", {
    reason: Schema.Literals(["StatusCode", "Decode", "EmptyBody"]),
    response: StoredResponse,
    ...errorDetails
  }),
  /** Each caller must send its own request. */
  Schema.TaggedStruct("Alone", {})
])

export type HttpOutcome = typeof HttpOutcome.Type

export const schema = {
  success: HttpOutcome,
  error: HttpOutcome,
  isInternal: true,
  // SAFETY: the argument is what `success` encodes.
  keepMillis: (outcome: unknown): number => (outcome as Partial<StoredResponse>).stored?.keepMillis ?? 0
}

export const alone: HttpOutcome = { _tag: "Alone" }

/** Chains of causes can be circular. */
const maxCauseDepth = 5

const toCause = (error: unknown, depth = 1): Cause => {
  if (!(error instanceof Error)) return { name: "Error", message: messageOf(error) }
  const { cause, code, message, name } = error as Error & { readonly code?: unknown }
  return {
    name,
    message,
    ...typeof code === "string" ? { code } : {},
    ...cause === undefined || depth === maxCauseDepth ? {} : { cause: toCause(cause, depth + 1) }
  }
}

/** The fields that all errors of the platform have. */
export const detailsOf = (
  { cause, description }: { readonly cause?: unknown; readonly description?: string | undefined }
): { readonly description?: string; readonly cause?: Cause } => ({
  ...description === undefined ? {} : { description },
  ...cause === undefined ? {} : { cause: toCause(cause) }
})

export const toError = ({ cause, code, message, name }: Cause): Error =>
  Object.assign(
    new Error(message, cause === undefined ? undefined : { cause: toError(cause) }),
    code === undefined ? { name } : { name, code }
  )

/** These headers concern one connection, not the response. */
const hopByHop = new Set([
  "connection",
  "keep-alive",
  "proxy-authenticate",
  "proxy-authentication-info",
  "proxy-connection",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade"
])

type Headers = Readonly<Record<string, string>>

/** More than servers send, but small enough to fit into a payload with the largest body. */
const headersLengthMax = 16_384

/** The headers that all clients get. */
export const endToEnd = (headers: Headers): ReadonlyArray<readonly [string, string]> => {
  const named = listed(headers["connection"])
  return Object.entries(headers).filter(([name]) => !hopByHop.has(name) && !named.includes(name))
}

const endless = ["text/event-stream", "multipart/x-mixed-replace"]

/** Whether the headers show that the response is for one caller, too long, or endless. */
export const isUnshareable = (
  { headers, status }: { readonly headers: Headers; readonly status: number },
  maxBytes: number,
  isIgnoredHeader: FlightId["isIgnoredHeader"]
): boolean => {
  const type = headers["content-type"]?.toLowerCase() ?? ""
  const control = directivesOf(headers)
  return status < 200 || status > 599 || headers["set-cookie"] !== undefined ||
    endless.some((one) => type.startsWith(one)) ||
    control.has("no-store") || control.has("private") ||
    (isIgnoredHeader !== undefined && listed(headers["vary"]).includes("*")) ||
    (headers["content-encoding"] === undefined && Number(headers["content-length"] ?? 0) > maxBytes) ||
    !canEncodeHeaders(headers)
}

const canEncodeHeaders = (headers: Headers): boolean => {
  const entries = Object.entries(headers)
  return JSON.stringify(entries).length <= headersLengthMax &&
    entries.every(([, value]) => !/[^\t -~\x80-\xff]/.test(value))
}

/** A success if a cache can store the status. */
export const toExit = (outcome: HttpOutcome): Effect.Effect<HttpOutcome, HttpOutcome> =>
  outcome._tag === "Response" && isCacheable(outcome.status) ? Effect.succeed(outcome) : Effect.fail(outcome)

/** The values of the request headers that the response depends on and the id does not contain. */
export const variants = (
  { headers, status }: { readonly headers: Headers; readonly status: number },
  request: Headers,
  isIgnoredHeader: FlightId["isIgnoredHeader"]
): StoredResponse["vary"] => {
  // A server that encodes a body has chosen the encoding, even without a `Vary` header.
  const encoding = headers["content-encoding"] === undefined ? [] : ["accept-encoding"]
  const ignored = [...listed(headers["vary"]), ...encoding].filter((name) => isIgnoredHeader?.(name))
  // These statuses only answer a request's conditions, so not even a `key` makes them fit other requests.
  const names = new Set(status === 304 || status === 412 ? [...ignored, ...conditions] : ignored)
  return Array.from(names, (name) => [name, valueOf(request, name)] as const)
}

/** Whether the request has the same values for the headers on which the response varies. */
export const matchesVary = ({ vary }: StoredResponse, request: Headers): boolean =>
  vary.every(([name, value]) => valueOf(request, name) === value)
