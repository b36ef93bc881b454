/** The counterpart of `src/internal/http/httpEdition.ts` for Effect 3. */
import * as Headers from "@effect/platform/Headers"
import type * as HttpApp from "@effect/platform/HttpApp"
import type * as HttpClient from "@effect/platform/HttpClient"
import * as HttpClientError from "@effect/platform/HttpClientError"
import * as HttpClientRequest from "@effect/platform/HttpClientRequest"
import type * as HttpClientResponse from "@effect/platform/HttpClientResponse"
import * as UrlParams from "@effect/platform/UrlParams"
import * as Chunk from "effect3/Chunk"
import * as Effect from "effect3/Effect"
import * as Either from "effect3/Either"
import * as FiberRef from "effect3/FiberRef"
import * as Option from "effect3/Option"
import type * as Scope from "effect3/Scope"
import * as Stream from "effect3/Stream"

export * as Internals from "./effectInternals.js"

type Request = HttpClientRequest.HttpClientRequest
type Response = HttpClientResponse.HttpClientResponse

// ----------------------------------------------------------------------------------------------------------- client

/** A copy, because `HttpClient.withScope` recognizes a request by its identity. */
export const sendOutside = <E, R>(
  _callerScope: Scope.Scope | undefined,
  send: HttpClient.HttpClient.Postprocess<E, R>,
  request: Request
): Effect.Effect<Response, E, R | Scope.Scope> => send(Effect.succeed(HttpClientRequest.setHeaders(request, {})))

export const urlOf = ({ url, urlParams }: Request): URL | undefined =>
  Either.getOrUndefined(UrlParams.makeUrl(url, urlParams, Option.none()))

/** Effect 3 has no secrets in urls. */
export const hasSecret = (_url: string, _request?: Request): Effect.Effect<boolean> => Effect.succeed(false)

export const secretHeaders: Effect.Effect<ReadonlyArray<string | RegExp>> = FiberRef.get(Headers.currentRedactedNames)

export interface ErrorDetails {
  readonly description?: string | undefined
  readonly cause?: unknown
}

export type ClientErrorInfo =
  | ErrorDetails & { readonly _tag: "RequestError"; readonly reason: HttpClientError.RequestError["reason"] }
  | ErrorDetails & {
    readonly _tag: "ResponseError"
    readonly reason: HttpClientError.ResponseError["reason"]
    readonly response: Response
  }

export const describeError = (error: HttpClientError.HttpClientError): ClientErrorInfo => error

export const requestError = (
  request: Request,
  reason: HttpClientError.RequestError["reason"],
  details: ErrorDetails
): HttpClientError.HttpClientError => new HttpClientError.RequestError({ request, reason, ...definedDetails(details) })

export const responseError = (
  request: Request,
  response: Response,
  reason: HttpClientError.ResponseError["reason"],
  details: ErrorDetails
): HttpClientError.HttpClientError =>
  new HttpClientError.ResponseError({ request, response, reason, ...definedDetails(details) })

const definedDetails = ({ cause, description }: ErrorDetails) => ({
  ...description === undefined ? {} : { description },
  ...cause === undefined ? {} : { cause }
})

// ----------------------------------------------------------------------------------------------------------- server

export type PreResponseHandler = HttpApp.PreResponseHandler

// ---------------------------------------------------------------------------------------------------------- streams

export type Parts<A, E> = Effect.Effect<ReadonlyArray<A> | undefined, E>

export const partsOf = <A, E, R>(
  stream: Stream.Stream<A, E, R>
): Effect.Effect<Parts<A, E>, never, R | Scope.Scope> =>
  Effect.zipWith(Stream.toPull(stream), Effect.context<R>(), (pull, context) =>
    pull.pipe(
      Effect.map(Chunk.toReadonlyArray),
      Effect.catchAll(Option.match({ onNone: () => Effect.succeed(undefined), onSome: (error) => Effect.fail(error) })),
      Effect.provide(context)
    ))

export const fromParts = <A, E>(parts: Parts<A, E>): Stream.Stream<A, E> =>
  Stream.repeatEffectChunkOption(
    Effect.matchEffect(parts, {
      onFailure: (error) => Effect.fail(Option.some(error)),
      onSuccess: (chunk) => chunk === undefined ? Effect.fail(Option.none()) : Effect.succeed(Chunk.fromIterable(chunk))
    })
  )
