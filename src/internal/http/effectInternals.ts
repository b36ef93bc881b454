/**
 * Everything that `HttpFanout` needs from Effect 4 beyond its public API: the state that the server keeps for a
 * request. It holds the functions that change the response, and what the access log and the server span must hide.
 * A client's response hides whether it was redirected.
 * The edition for Effect 3 has `effect3/shim/http/effectInternals.ts` instead.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpEffect from "effect/http/HttpEffect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { assumption, warnOfEffect } from "../runtime/assumptions.js"
import { lazy } from "../util/values.js"
import type { Redaction } from "./redaction.js"
import { fromNames, toNames } from "./redaction.js"

/** Only Effect 3 hides the member of a client that sends a request. */
export const senderOf = <E, R>(
  client: HttpClient.HttpClient.With<E, R>
): Effect.Effect<HttpClient.HttpClient.Postprocess<E, R> | undefined> => Effect.succeed(client.postprocess)

/** A client wraps its `original` response, whose `source` is that of `fetch`. Other clients tell only the url. */
export const sourceOf = (
  response: HttpClientResponse.HttpClientResponse & {
    readonly original?: HttpClientResponse.HttpClientResponse
    readonly source?: { readonly redirected?: boolean }
  }
): { readonly redirected?: boolean | undefined; readonly url?: string | undefined } =>
  response.original ? sourceOf(response.original) : { redirected: response.source?.redirected, url: response.url }

const Names = () => Schema.optional(Schema.Array(Schema.Union([Schema.String, Schema.instanceOf(RegExp)])))

/** Older versions of Effect lack some of these fields. */
const Hidden = lazy(() =>
  Schema.Struct({
    loggerDisabled: Schema.optional(Schema.Boolean),
    redactedUrlParamNames: Names(),
    redactedHeaderNames: Names(),
    /** `kinds` has a letter for each character of `text`: static, a parameter, or redacted. */
    redactedPath: Schema.optional(Schema.Struct({
      text: Schema.String,
      kinds: Schema.String.check(Schema.isPattern(/^[spr]*$/))
    }))
  })
)

interface RequestState extends Partial<ReturnType<typeof Hidden>["Type"]> {
  preResponseHandler?: HttpEffect.PreResponseHandler | undefined
}

const RequestState = Context.Service<RequestState>("effect/http/HttpEffect/CurrentRequestState")

const currentState: Effect.Effect<RequestState> = Effect.map(
  Effect.serviceOption(RequestState),
  // Without a server, nothing reads it.
  Option.getOrElse(() => ({ redactedUrlParamNames: [], redactedHeaderNames: [] }))
)

/** Whether Effect keeps the functions that change a response where this file looks for them. */
export const canShareHandlers: Effect.Effect<boolean> = assumption(
  Effect.sync(() => {
    const state: RequestState = {}
    const handler: HttpEffect.PreResponseHandler = (_request, response) => Effect.succeed(response)
    HttpEffect.appendPreResponseHandlerUnsafe(Context.make(RequestState, state), handler)
    return state.preResponseHandler === handler
  }),
  "`HttpFanout.middleware` shares no responses"
)

/** Takes over the changes that the server would make to the current response before it sends it. */
export const takeHandlers: Effect.Effect<HttpEffect.PreResponseHandler | undefined> = Effect.map(
  currentState,
  (state) => {
    const { preResponseHandler } = state
    state.preResponseHandler = undefined
    return preResponseHandler
  }
)

/** How an app has ended, and what it has asked of the server. */
export interface Handled<A, E> {
  readonly exit: Exit.Exit<A, E>
  readonly added: HttpEffect.PreResponseHandler | undefined
  /** Undefined if the app has changed the state in a way that cannot be passed on to other requests. */
  readonly redaction: Redaction | undefined
}

/**
 * Runs an app with its own list of functions that change its response. `take` gets the response when the app is about
 * to send it itself, before the functions that were added around the app. All other changes reach the state of the
 * request at once, so its log is redacted even if it leaves before the app ends.
 */
export const withOwnHandlers = <A, E, R>(
  app: Effect.Effect<A, E, R>,
  take: HttpEffect.PreResponseHandler
): Effect.Effect<Handled<A, E>, never, R> =>
  Effect.gen(function*() {
    const state = yield* currentState
    const handlers: RequestState = {}
    let hasKnownFields = true
    const ownerOf = (field: PropertyKey) => field === "preResponseHandler" ? handlers : state
    const own = new Proxy(state, {
      get: (_, field) => Reflect.get(ownerOf(field), field),
      set: (_, field, value) => {
        hasKnownFields &&= field === "preResponseHandler" || field in Hidden().fields
        return Reflect.set(ownerOf(field), field, value)
      }
    })
    divert(state, own, take, state.preResponseHandler)
    const exit = yield* Effect.exit(Effect.provideService(app, RequestState, own))
    const redaction = hasKnownFields && Schema.is(Hidden())(state) ? redactionOf(state) : undefined
    if (redaction === undefined) yield* warnOfUnknownState
    return { exit, added: handlers.preResponseHandler, redaction }
  })

let hasWarned = false

const warnOfUnknownState = Effect.suspend(() => {
  if (hasWarned) return Effect.void
  hasWarned = true
  return warnOfEffect("`HttpFanout.middleware` does not share the responses of some routes")
})

/** The app can outlive its caller, whose response has its own functions. */
const divert = (
  state: RequestState,
  own: RequestState,
  take: HttpEffect.PreResponseHandler,
  outer: HttpEffect.PreResponseHandler | undefined
): void => {
  state.preResponseHandler = (request, response) =>
    Effect.flatMap(currentState, (current) => {
      const isApp = current === own
      // The server removes a function before it runs it, and the other response is still to come.
      divert(state, own, take, isApp ? outer : undefined)
      return isApp ? take(request, response) : outer?.(request, response) ?? Effect.succeed(response)
    })
}

const redactionOf = (state: RequestState): Redaction => {
  const { loggerDisabled, redactedHeaderNames = [], redactedPath, redactedUrlParamNames = [] } = state
  return {
    ...loggerDisabled === true && { loggerDisabled },
    ...redactedPath !== undefined && { path: withoutSecrets(redactedPath) },
    ...redactedUrlParamNames.length > 0 && { urlParams: fromNames(redactedUrlParamNames) },
    ...redactedHeaderNames.length > 0 && { headers: fromNames(redactedHeaderNames) }
  }
}

const withoutSecrets = ({ kinds, text }: { readonly text: string; readonly kinds: string }): string =>
  kinds.replaceAll(/r+|[^r]+/g, (run, at: number) => run.startsWith("r") ? "REDACTED" : text.slice(at, at + run.length))

/** Hides these parts of the current request from the access log and the server span. */
export const redact = ({ headers, loggerDisabled, path, urlParams }: Redaction): Effect.Effect<void> =>
  Effect.map(currentState, (state) => {
    const hidden: RequestState = {
      ...loggerDisabled && { loggerDisabled },
      ...path !== undefined && { redactedPath: { text: path, kinds: "s".repeat(path.length) } },
      ...urlParams && { redactedUrlParamNames: [...state.redactedUrlParamNames ?? [], ...toNames(urlParams)] },
      ...headers && { redactedHeaderNames: [...state.redactedHeaderNames ?? [], ...toNames(headers)] }
    }
    Object.assign(state, hidden)
  })
