/** The client's side: turns the response of a server into an outcome, and an outcome into a response. */
import { servicesOf } from "#edition"
import * as Edition from "#http-edition"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Cookies from "effect/http/Cookies"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Headers from "effect/http/Headers"
import type * as HttpClientError from "effect/http/HttpClientError"
import type * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Body from "./body.js"
import { hostFor } from "./loopback.js"
import * as Redirects from "./redirects.js"
import type { FlightId, RequestFacts } from "./request.js"
import * as Outcome from "./storedResponse.js"
import { notShared, type ProducedOutcome } from "./unshared.js"

type ClientRequest = HttpClientRequest.HttpClientRequest
type ClientResponse = HttpClientResponse.HttpClientResponse

/** The `services` can contain options for `fetch`, and a replacement, which may add credentials. */
export const factsOf = (
  request: ClientRequest,
  key: RequestFacts["key"],
  services: Context.Context<never>
): Effect.Effect<RequestFacts> => {
  const init = Context.getOption(services, FetchHttpClient.RequestInit)
  const fetch = servicesOf(services).get(FetchHttpClient.Fetch.key) ?? globalThis.fetch
  const { headers: added, ...others } = Option.getOrElse(init, (): globalThis.RequestInit => ({}))
  const fetchOptions = Object.entries(others).filter(([, value]) => value !== undefined).sort()
  const url = Edition.urlOf(request)
  const hasUser = url !== undefined && url.username + url.password !== ""
  // The url that is sent does not contain these.
  if (url) url.hash = url.username = url.password = ""
  return Effect.map(Edition.hasSecret(url?.href ?? "", request), (hasSecret) => ({
    method: request.method,
    url: url?.href,
    headers: added === undefined
      ? request.headers
      // SAFETY: the value is a record or an iterable of pairs. `fromInput` reads both, as Effect's own fetch client
      // does.
      : Headers.merge(Headers.fromInput(added as Headers.Input), request.headers),
    fetchOptions,
    localHost: url && hostFor(url),
    hasBody: request.body._tag !== "Empty",
    isOpaque: hasSecret || hasUser || fetch !== globalThis.fetch ||
      others.credentials === "include" ||
      fetchOptions.some(([, value]) => Object(value) === value),
    key
  }))
}

/** The request as it is sent. Its url has the query, and its headers include those that are added through `fetch`. */
export type SentRequest = Pick<ClientRequest, "method" | "url" | "headers">

type Produced = ProducedOutcome<ClientResponse, HttpClientError.HttpClientError>

/** Sends the request and turns the response or the error into an outcome. */
export const produce = <E extends HttpClientError.HttpClientError, R>(
  execute: Effect.Effect<ClientResponse, E, R>,
  request: SentRequest,
  { isIgnoredHeader }: FlightId,
  limits: Body.Limits
): Effect.Effect<Produced, never, R | Scope.Scope> =>
  Effect.matchEffect(execute, {
    onFailure: (error: HttpClientError.HttpClientError) => ofError(error, request, isIgnoredHeader, limits),
    onSuccess: (response) =>
      Effect.catch(ofResponse(response, request, isIgnoredHeader, limits), (error) =>
        ofError(error, request, isIgnoredHeader, limits))
  })

/** Runs `onWrite` before the caller continues, unless the server has refused the request. */
export const executeUnsafe = <E extends HttpClientError.HttpClientError, R>(
  execute: Effect.Effect<ClientResponse, E, R>,
  onWrite: Effect.Effect<void>
): Effect.Effect<ClientResponse, E, R> => Effect.onExit(execute, (exit) => isRefusal(exit) ? Effect.void : onWrite)

const isRefusal = (exit: Exit.Exit<ClientResponse, HttpClientError.HttpClientError>): boolean => {
  if (Exit.isSuccess(exit)) return exit.value.status >= 400
  const info = Option.map(Cause.findErrorOption(exit.cause), Edition.describeError)
  return Option.exists(info, (info) => info._tag === "ResponseError" && info.response.status >= 400)
}

const ofResponse = (
  response: ClientResponse,
  request: SentRequest,
  isIgnoredHeader: FlightId["isIgnoredHeader"],
  limits: Body.Limits
): Effect.Effect<Produced, HttpClientError.HttpClientError, Scope.Scope> => {
  const maxBytes = request.method === "HEAD" ? Infinity : limits.maxBytes
  if (isUnshareable(response, request, isIgnoredHeader, maxBytes)) {
    return Effect.succeed(notShared(() => Effect.succeed(response)))
  }
  return Effect.map(bodyOf(response, limits), (body): Produced => {
    if (body._tag === "Long") {
      const { headers, status } = response
      return notShared((close) => {
        const stream = Stream.toReadableStream(Stream.ensuring(body.stream, close))
        const web = new globalThis.Response(stream, { status, headers })
        const moved = Redirects.withMove(web, request.url, Redirects.moveOf(response, request.url))
        return Effect.succeed(HttpClientResponse.fromWeb(response.request, moved))
      })
    }
    return toOutcome(response, request, isIgnoredHeader, body.bytes)
  })
}

const isUnshareable = (
  response: ClientResponse,
  request: SentRequest,
  isIgnoredHeader: FlightId["isIgnoredHeader"],
  maxBytes: number
): boolean =>
  Outcome.isUnshareable(response, maxBytes, isIgnoredHeader) || !Cookies.isEmpty(response.cookies) ||
  Redirects.mayBePrivate(response, request.url)

const bodyOf = (response: ClientResponse, limits: Body.Limits) =>
  Effect.catchIf(
    Body.read(response.stream, limits),
    (error) => Edition.describeError(error).reason === "EmptyBody",
    () => Effect.succeed({ _tag: "Whole", bytes: null } as const)
  )

const toOutcome = (
  response: ClientResponse,
  request: SentRequest,
  isIgnoredHeader: FlightId["isIgnoredHeader"],
  body: Uint8Array | null
): { readonly outcome: Outcome.StoredResponse } => {
  const { headers, status } = response
  const move = Redirects.moveOf(response, request.url)
  return {
    outcome: {
      _tag: "Response",
      status,
      headers: Outcome.endToEnd(body === null ? headers : headersForBody(headers, body)),
      body,
      vary: Outcome.variants({ headers, status }, request.headers, isIgnoredHeader),
      ...move && { move }
    }
  }
}

const ofError = (
  error: HttpClientError.HttpClientError,
  request: SentRequest,
  isIgnoredHeader: FlightId["isIgnoredHeader"],
  limits: Body.Limits
): Effect.Effect<Produced, never, Scope.Scope> => {
  const info = Edition.describeError(error)
  if (info._tag === "RequestError") {
    return Effect.succeed({ outcome: { _tag: "RequestError", reason: info.reason, ...Outcome.detailsOf(info) } })
  }
  const { reason, response } = info
  /** The same error, with a response that replays the part of the body that was read already. */
  const withResponse = (other: ClientResponse) =>
    other === response ? error : Edition.responseError(error.request, other, reason, info)
  // A body that broke off or was read before counts as none, so it is never too long.
  if (isUnshareable(response, request, isIgnoredHeader, Infinity)) {
    return Effect.succeed(notShared(() => Effect.fail(error)))
  }
  const shared: Effect.Effect<Produced, never, Scope.Scope> = Effect.catch(
    reason === "StatusCode" ? ofResponse(response, request, isIgnoredHeader, limits) : Effect.fail(error),
    () => Effect.succeed(toOutcome(response, request, isIgnoredHeader, null))
  )
  return Effect.map(shared, ({ live, outcome }): Produced =>
    outcome._tag === "Response"
      ? { outcome: { _tag: "ResponseError", reason, response: outcome, ...Outcome.detailsOf(info) } }
      : notShared((close) =>
        Effect.flatMap(live?.(close) ?? Effect.succeed(response), (response) => Effect.fail(withResponse(response)))
      ))
}

/** The magic numbers of the encodings that have one. */
const magicNumbers: Readonly<Record<string, ReadonlyArray<number>>> = {
  gzip: [0x1f, 0x8b],
  "x-gzip": [0x1f, 0x8b],
  zstd: [0x28, 0xb5, 0x2f, 0xfd]
}

/**
 * `fetch` decodes a body but does not change the headers. Other clients do not decode. A body was decoded if its length
 * differs from the header, or if it lacks the first bytes of its encoding.
 */
const headersForBody = (headers: Headers.Headers, bytes: Uint8Array): Readonly<Record<string, string>> => {
  const { "content-encoding": encoding, "content-length": length, ...others } = headers
  if (encoding === undefined || encoding === "identity") return headers
  const signature = magicNumbers[encoding.toLowerCase()]
  const isDecoded = length === undefined
    ? signature?.some((byte, at) => bytes[at] !== byte) === true
    : Number(length) !== bytes.length
  return isDecoded ? others : headers
}

// ----------------------------------------------------------------------------------------------------------- replaying

const hasNoBody = (status: number): boolean => status === 204 || status === 205 || status === 304

const toResponse = (
  request: ClientRequest,
  url: string,
  { body, headers, move, status }: Outcome.StoredResponse
): ClientResponse => {
  const web = new globalThis.Response(hasNoBody(status) ? null : body, {
    status,
    headers: headers.map(([name, value]): [string, string] => [name, value])
  })
  return HttpClientResponse.fromWeb(request, Redirects.withMove(web, url, move))
}

/** Turns the outcome into the response for one request. Returns `None` if it does not fit the request. */
export const replay = (
  request: ClientRequest,
  { headers, url }: SentRequest,
  outcome: Outcome.HttpOutcome
): Effect.Effect<Option.Option<ClientResponse>, HttpClientError.HttpClientError> => {
  switch (outcome._tag) {
    case "Alone":
      return Effect.succeedNone
    case "Response":
      return Outcome.matchesVary(outcome, headers)
        ? Effect.succeed(Option.some(toResponse(request, url, outcome)))
        : Effect.succeedNone
    case "RequestError":
      return Effect.fail(Edition.requestError(request, outcome.reason, detailsFrom(outcome)))
    case "ResponseError": {
      if (!Outcome.matchesVary(outcome.response, headers)) return Effect.succeedNone
      const response = toResponse(request, url, outcome.response)
      return Effect.fail(Edition.responseError(request, response, outcome.reason, detailsFrom(outcome)))
    }
  }
}

const detailsFrom = ({ cause, description }: Extract<Outcome.HttpOutcome, { readonly reason: unknown }>) => ({
  description,
  cause: cause && Outcome.toError(cause)
})
