/** The server's side: turns the response of a handler into an outcome, and an outcome into a response. */
import * as Edition from "#http-edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Cookies from "effect/http/Cookies"
import * as Headers from "effect/http/Headers"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerError from "effect/http/HttpServerError"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { logError } from "../diagnostics/log.js"
import { sendToTrackers } from "../diagnostics/trackers.js"
import * as Body from "./body.js"
import type { Redaction } from "./redaction.js"
import type { FlightId, RequestFacts } from "./request.js"
import * as Outcome from "./storedResponse.js"
import { notShared, type ProducedOutcome } from "./unshared.js"

type ServerRequest = HttpServerRequest.HttpServerRequest
type ServerResponse = HttpServerResponse.HttpServerResponse

/** A handler. */
export type App<A, E, R> = Effect.Effect<A, E, R | HttpServerRequest.HttpServerRequest>

/** A response. `served` is true if the handler was about to send it itself. */
export interface HandlerResult {
  readonly response: ServerResponse
  readonly served: boolean
  /** What the log of a request must hide. If that is unknown, no other request can get the response. */
  readonly redaction: Redaction | undefined
}

/** Nothing has checked the header `Host` yet. With a slash in it, one url could look like another. */
const isHost = (host: string): boolean => /^[^\s/?#@\\]*$/.test(host)

/** The url includes the host, because virtual hosts can serve different content. */
export const factsOf = (request: ServerRequest, key: RequestFacts["key"]): Effect.Effect<RequestFacts> => {
  const { method, originalUrl } = request
  const { host = "", ...others } = request.headers
  const isPath = originalUrl.startsWith("/")
  const headers = isPath ? Headers.fromInput(others) : request.headers
  return Effect.map(Edition.hasSecret(originalUrl), (hasSecret) => ({
    method,
    url: !isPath ? originalUrl : isHost(host) ? `//${host}${originalUrl}` : undefined,
    headers,
    fetchOptions: [],
    remoteAddress: Option.getOrUndefined(request.remoteAddress),
    hasBody: headers["transfer-encoding"] !== undefined || Number(headers["content-length"] ?? 0) > 0,
    isOpaque: hasSecret || /^\w+:\/\/[^/?#]*@/.test(originalUrl),
    key
  }))
}

/** Ends a handler before it sends its response. */
const stop = { _tag: "effect-dlock/HttpFanout/stop" }

/**
 * Runs the handler and returns its response as it would be sent. The middleware of `HttpServer.serve` wraps a handler
 * that sends its response itself, after the functions that can change it (`appendPreResponseHandler`). The last of
 * those takes the response here and ends the handler. Then this applies the other functions that the handler has added.
 */
const respond = <E, R>(app: App<ServerResponse, E, R>, request: ServerRequest): App<HandlerResult, never, R> =>
  Effect.suspend(() => {
    let taken: ServerResponse | undefined
    let hasEnded = false
    const take: Edition.PreResponseHandler = (_request, response) => {
      if (hasEnded) return Effect.succeed(response)
      taken ??= response
      return Effect.die(stop)
    }
    return Effect.gen(function*() {
      const { added, exit, redaction } = yield* Edition.Internals.withOwnHandlers(app, take)
      const served = taken !== undefined
      const response = taken ?? (Exit.isSuccess(exit) ? exit.value : yield* ofCause(exit.cause))
      hasEnded = true
      return { response: yield* finish(added, request, response), served, redaction }
    })
  })

/**
 * Turns a failure into the response that the server would send. The cause is reported here, because nothing else sees
 * it.
 */
const ofCause = (cause: Cause.Cause<unknown>): Effect.Effect<ServerResponse> => {
  if (Cause.hasInterruptsOnly(cause)) return Effect.interrupt
  return Effect.flatMap(
    HttpServerError.causeResponse(cause),
    ([response, reported]) =>
      sendToTrackers(reported).pipe(
        Effect.andThen(response.status < 500 ? Effect.void : logError("A shared handler failed", cause)),
        Effect.as(response)
      )
  )
}

/** Applies what the server adds to every response, such as headers. */
export const finish = (
  added: Edition.PreResponseHandler | undefined,
  request: ServerRequest,
  response: ServerResponse
): Effect.Effect<ServerResponse> =>
  added === undefined ? Effect.succeed(response) : Effect.catchCause(added(request, response), ofCause)

/**
 * Also invalidates the stored responses of the url before the client gets the response, unless the handler has refused
 * the request.
 */
export const respondUnsafe = <E, R>(
  app: App<ServerResponse, E, R>,
  invalidate: Effect.Effect<void>
): App<ServerResponse, E, R> =>
  HttpEffect.appendPreResponseHandler((_request, response) =>
    response.status < 400 ? Effect.as(invalidate, response) : Effect.succeed(response)
  ).pipe(Effect.andThen(Effect.onInterrupt(app, () => invalidate)))

export const produce = <E, R>(
  app: App<ServerResponse, E, R>,
  request: ServerRequest,
  { isIgnoredHeader }: FlightId,
  limits: Body.Limits
): App<ProducedOutcome<HandlerResult, never>, never, R | Scope.Scope> =>
  Effect.flatMap(respond(app, request), (result) => {
    const { redaction, response } = result
    if (
      !redaction || Outcome.isUnshareable(response, limits.maxBytes, isIgnoredHeader) ||
      !Cookies.isEmpty(response.cookies)
    ) {
      return Effect.succeed(notShared(() => Effect.succeed(result)))
    }
    return Effect.catchCause(
      Effect.flatMap(bodyOf(response.body, limits), (body): Effect.Effect<ProducedOutcome<HandlerResult, never>> => {
        if (body === undefined) return Effect.succeed(notShared(() => Effect.succeed(result)))
        if (body?._tag === "Stream") {
          return Effect.succeed(
            notShared(() => Effect.succeed({ ...result, response: HttpServerResponse.setBody(response, body) }))
          )
        }
        return Effect.succeed(toOutcome(result, request, isIgnoredHeader, body?.bytes ?? null))
      }),
      (cause) =>
        Effect.map(ofCause(cause), (response) => toOutcome({ ...result, response }, request, isIgnoredHeader, null))
    )
  })

/** The whole body or a stream of it. `null` if there is none, and undefined if its kind cannot be read here. */
const bodyOf = (
  body: HttpBody.HttpBody,
  limits: Body.Limits
): Effect.Effect<Body.Whole | HttpBody.Stream | null | undefined, unknown, Scope.Scope> => {
  const whole = (bytes: Uint8Array) =>
    Effect.succeed(bytes.length > limits.maxBytes ? undefined : { _tag: "Whole", bytes } as const)
  switch (body._tag) {
    case "Empty":
      return Effect.succeed(null)
    case "Uint8Array":
      return whole(body.body)
    case "Stream":
      return Effect.map(
        Body.read(body.stream, limits),
        (read) => read._tag === "Whole" ? read : HttpBody.stream(read.stream, body.contentType, body.contentLength)
      )
    case "Raw":
      if (typeof body.body === "string") return whole(new TextEncoder().encode(body.body))
      return body.body instanceof globalThis.Uint8Array ? whole(body.body) : Effect.succeed(undefined)
    case "FormData":
      return Effect.succeed(undefined)
  }
}

const toOutcome = (
  { redaction, response, served }: HandlerResult,
  request: ServerRequest,
  isIgnoredHeader: FlightId["isIgnoredHeader"],
  body: Uint8Array | null
): { readonly outcome: Outcome.StoredResponse } => ({
  outcome: {
    _tag: "Response",
    status: response.status,
    ...response.statusText === undefined ? {} : { statusText: response.statusText },
    headers: Outcome.endToEnd(response.headers),
    body,
    vary: Outcome.variants(response, request.headers, isIgnoredHeader),
    ...served ? { served } : {},
    ...redaction && { redaction }
  }
})

/** Turns the outcome into the response for one request. Returns `None` if it does not fit the request. */
export const replay = (request: ServerRequest, outcome: Outcome.HttpOutcome): Option.Option<HandlerResult> =>
  outcome._tag === "Response" && Outcome.matchesVary(outcome, request.headers)
    ? Option.some(toResult(outcome))
    : Option.none()

const toResult = (outcome: Outcome.StoredResponse): HandlerResult => {
  const { headers: pairs, redaction, served = false, status, statusText } = outcome
  // Other requests have the same outcome, and an outer middleware can change the bytes of its response.
  const body = outcome.body && new Uint8Array(outcome.body)
  const headers = Object.fromEntries(pairs)
  const contentType = headers["content-type"]
  const options = { status, statusText, headers }
  return {
    served,
    redaction,
    response: body === null
      ? HttpServerResponse.empty(options)
      : contentType === undefined
      ? HttpServerResponse.raw(body, options)
      : HttpServerResponse.uint8Array(body, { ...options, contentType })
  }
}
