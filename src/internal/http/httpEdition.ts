/**
 * What the HTTP modules of the two major versions of Effect do differently: errors of a client, secrets in urls and
 * headers, and reading a stream in parts. This file is for Effect 4. The edition for Effect 3 has
 * `effect3/shim/http/edition.ts` instead.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Headers from "effect/http/Headers"
import type * as HttpClient from "effect/http/HttpClient"
import * as HttpClientError from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import type * as HttpEffect from "effect/http/HttpEffect"
import * as Url from "effect/http/Url"
import * as UrlParams from "effect/http/UrlParams"
import * as Pull from "effect/Pull"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"

export * as Internals from "./effectInternals.js"

type ClientRequest = HttpClientRequest.HttpClientRequest
type ClientResponse = HttpClientResponse.HttpClientResponse

// -------------------------------------------------------------------------------------------------------------- client

/**
 * Sends a request for the current scope instead of the caller's, so that `HttpClient.withScope` does not abort it when
 * that caller leaves. Effect 4.1 finds the caller's scope by the identity of the request, and later versions in a
 * service.
 */
export const sendOutside = <E, R>(
  callerScope: Scope.Scope | undefined,
  send: HttpClient.HttpClient.Postprocess<E, R>,
  request: ClientRequest
): Effect.Effect<ClientResponse, E, R | Scope.Scope> =>
  Effect.flatMap(Effect.scope, (scope) =>
    Effect.updateContext(
      send(Effect.succeed(HttpClientRequest.setHeaders(request, {}))),
      (context: Context.Context<R>) =>
        callerScope === undefined ? context : Context.makeUnsafe<R>(
          new Map(Array.from(context.mapUnsafe, ([key, value]) => [key, value === callerScope ? scope : value]))
        )
    ))

/** Undefined if the url is invalid. */
export const urlOf = ({ url, urlParams }: ClientRequest): URL | undefined =>
  Result.getOrUndefined(Url.make(url, urlParams, undefined))

/** Whether the query has a value that Effect hides in traces and logs. */
export const hasSecret = (url: string, request?: ClientRequest): Effect.Effect<boolean> =>
  Effect.map(
    UrlParams.CurrentRedactedNames,
    (names) =>
      request?.urlParams.params.some(([, value]) => typeof value !== "string") === true ||
      UrlParams.redactUrl(url, names) !== url
  )

/** The headers that Effect hides in logs. */
export const secretHeaders: Effect.Effect<ReadonlyArray<string | RegExp>> = Effect.map(
  Headers.CurrentRedactedNames,
  (names) => names
)

export interface ErrorDetails {
  readonly description?: string | undefined
  readonly cause?: unknown
}

/** A client error, in terms that both major versions share. */
export type ClientErrorInfo =
  | ErrorDetails & { readonly _tag: "RequestError"; readonly reason: keyof typeof requestErrors }
  | ErrorDetails & {
    readonly _tag: "ResponseError"
    readonly reason: keyof typeof responseErrors
    readonly response: ClientResponse
  }

const requestErrors = {
  Transport: HttpClientError.TransportError,
  Encode: HttpClientError.EncodeError,
  InvalidUrl: HttpClientError.InvalidUrlError
}

const responseErrors = {
  StatusCode: HttpClientError.StatusCodeError,
  Decode: HttpClientError.DecodeError,
  EmptyBody: HttpClientError.EmptyBodyError
}

const reasons = {
  TransportError: "Transport",
  EncodeError: "Encode",
  InvalidUrlError: "InvalidUrl",
  StatusCodeError: "StatusCode",
  DecodeError: "Decode",
  EmptyBodyError: "EmptyBody"
} as const

export const describeError = ({ reason }: HttpClientError.HttpClientError): ClientErrorInfo => {
  const { cause, description } = reason
  return "response" in reason
    ? { _tag: "ResponseError", reason: reasons[reason._tag], response: reason.response, description, cause }
    : { _tag: "RequestError", reason: reasons[reason._tag], description, cause }
}

export const requestError = (
  request: ClientRequest,
  reason: keyof typeof requestErrors,
  details: ErrorDetails
): HttpClientError.HttpClientError =>
  new HttpClientError.HttpClientError({ reason: new requestErrors[reason]({ request, ...definedDetails(details) }) })

export const responseError = (
  request: ClientRequest,
  response: ClientResponse,
  reason: keyof typeof responseErrors,
  details: ErrorDetails
): HttpClientError.HttpClientError =>
  new HttpClientError.HttpClientError({
    reason: new responseErrors[reason]({ request, response, ...definedDetails(details) })
  })

const definedDetails = ({ cause, description }: ErrorDetails) => ({
  ...description === undefined ? {} : { description },
  ...cause === undefined ? {} : { cause }
})

// -------------------------------------------------------------------------------------------------------------- server

export type PreResponseHandler = HttpEffect.PreResponseHandler

// ------------------------------------------------------------------------------------------------------------- streams

/** Reads the next parts of a stream. Undefined at its end. */
export type Parts<A, E> = Effect.Effect<ReadonlyArray<A> | undefined, E>

export const partsOf = <A, E, R>(
  stream: Stream.Stream<A, E, R>
): Effect.Effect<Parts<A, E>, never, R | Scope.Scope> =>
  Effect.map(Stream.toPull(stream), Pull.catchDone(() => Effect.succeed(undefined)))

export const fromParts = <A, E>(parts: Parts<A, E>): Stream.Stream<A, E> =>
  Stream.fromIterableEffectRepeat(
    Effect.flatMap(parts, (chunk) => chunk === undefined ? Cause.done() : Effect.succeed(chunk))
  )
