/**
 * The counterpart of `src/internal/http/effectInternals.ts` for Effect 3, whose server keeps the state of a request in
 * public references. Only `senderOf` and `sourceOf` need more.
 */
import * as HttpApp from "@effect/platform/HttpApp"
import type * as HttpClient from "@effect/platform/HttpClient"
import type * as HttpClientResponse from "@effect/platform/HttpClientResponse"
import * as HttpMiddleware from "@effect/platform/HttpMiddleware"
import * as Effect from "effect3/Effect"
import type * as Exit from "effect3/Exit"
import * as FiberRef from "effect3/FiberRef"
import * as Option from "effect3/Option"
import type { Redaction } from "../../../src/internal/http/redaction.js"
import { warnOfEffect } from "../../../src/internal/runtime/assumptions.js"

/** Every client has the member that sends a request, but its type does not declare it. */
export const senderOf = <E, R>(
  client: HttpClient.HttpClient.With<E, R> & { readonly postprocess?: HttpClient.HttpClient.Postprocess<E, R> }
): Effect.Effect<HttpClient.HttpClient.Postprocess<E, R> | undefined> =>
  typeof client.postprocess === "function"
    ? Effect.succeed(client.postprocess)
    : Effect.as(warnOfEffect("`HttpFanout.client` shares no responses"), undefined)

interface Source {
  readonly redirected?: boolean | undefined
  readonly url?: string | undefined
}

/** A response has no url here. A client wraps its `original` response, whose `source` is that of `fetch`. */
export const sourceOf = (
  response: HttpClientResponse.HttpClientResponse & {
    readonly original?: HttpClientResponse.HttpClientResponse
    readonly source?: Source
  }
): Source => response.original ? sourceOf(response.original) : response.source ?? {}

export const canShareHandlers: Effect.Effect<boolean> = Effect.succeed(true)

export const takeHandlers: Effect.Effect<HttpApp.PreResponseHandler | undefined> = Effect.map(
  FiberRef.get(HttpApp.currentPreResponseHandlers),
  Option.getOrUndefined
)

export interface Handled<A, E> {
  readonly exit: Exit.Exit<A, E>
  readonly added: HttpApp.PreResponseHandler | undefined
  readonly redaction: Redaction | undefined
}

export const withOwnHandlers = <A, E, R>(
  app: Effect.Effect<A, E, R>,
  take: HttpApp.PreResponseHandler
): Effect.Effect<Handled<A, E>, never, R> =>
  Effect.gen(function*() {
    yield* FiberRef.set(HttpApp.currentPreResponseHandlers, Option.some(take))
    const exit = yield* Effect.exit(app)
    const loggerDisabled = yield* FiberRef.get(HttpMiddleware.loggerDisabled)
    return { exit, added: yield* takeHandlers, redaction: loggerDisabled ? { loggerDisabled } : {} }
  })

/** Effect 3 hides nothing in a url. */
export const redact = ({ loggerDisabled }: Redaction): Effect.Effect<void> =>
  loggerDisabled ? FiberRef.set(HttpMiddleware.loggerDisabled, true) : Effect.void
