/** Connects HTTP to `fanout`: each request that can share its response joins a flight. */
import * as Edition from "#http-edition"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientError from "effect/http/HttpClientError"
import type * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import type * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, FanoutError } from "../../DlockError.js"
import type * as HttpFanout from "../../HttpFanout.js"
import * as Options from "../api/options.js"
import { Dlock as Tag } from "../api/tag.js"
import { lazy } from "../helpers.js"
import type { Limits } from "./body.js"
import * as Cache from "./cache.js"
import * as Client from "./client.js"
import * as Redaction from "./redaction.js"
import * as Request from "./request.js"
import * as Server from "./server.js"
import * as Outcome from "./storedResponse.js"
import { Handover, type ProducedOutcome } from "./storedResponse.js"

type ServerRequest = HttpServerRequest.HttpServerRequest

interface HttpSettings<Asking> extends Cache.CacheSettings {
  readonly ignored: Request.Ignored
  readonly key: HttpFanout.Options<Asking>["key"]
  readonly limits: Limits
}

export const harmlessHeaders = Request.harmless

const defaults = { maxBodyBytes: 524_288, maxBodyTime: "5 seconds" } as const

/** A cache obeys these request headers itself. */
const forCaches = ["cache-control", "pragma"]

/** Space for what a payload contains beside the body: headers, and the message of an error. */
const besideBytes = 131_072

/** Base64 turns three bytes into four. */
const maxBodyBytesMax = (Options.payloadBytesMax - besideBytes) / 4 * 3

const decode = <Asking>(options: HttpFanout.Options<Asking>): HttpSettings<Asking> => {
  const { ignore = [], keep, key, onBackendError = "run", ttl, vary } = options
  const maxBytes = Options.payloadBytes("maxBodyBytes", options.maxBodyBytes ?? defaults.maxBodyBytes, maxBodyBytesMax)
  const maxMillis = Options.finiteMillis("maxBodyTime", options.maxBodyTime ?? defaults.maxBodyTime)
  const maxPayloadBytes = Math.ceil(maxBytes / 3) * 4 + besideBytes
  const fanout = { ttl, onBackendError, maxPayloadBytes }
  const { keepMillis } = Options.decodeFanout({ ...fanout, keep }, { ttlMillis: maxMillis, maxPayloadBytes })
  const byKey = Options.requestKey("key", key)
  const ignored = [...Options.headerNames("ignore", ignore), ...keepMillis > 0 ? forCaches : []]
  return {
    ignored: Request.ignoring(ignored, vary === undefined ? undefined : Options.headerNames("vary", vary)),
    key: byKey,
    limits: { maxBytes, maxTime: Duration.millis(maxMillis) },
    keepMillis,
    fanout: { ...fanout, schema: Outcome.schema }
  }
}

/** The ids of the jobs that this fiber runs in. A request for one of them would wait for itself. */
const within = Context.Reference<ReadonlyArray<string>>("effect-dlock/HttpFanout/within", { defaultValue: () => [] })

/** How a client or a server takes part for one request. */
interface Participation<A, E, R> {
  readonly produce: Effect.Effect<ProducedOutcome<A, E>, never, R | Scope.Scope>
  /** `None` if the outcome does not fit the request. */
  readonly replay: (outcome: Outcome.HttpOutcome) => Effect.Effect<Option.Option<A>, E>
  /** Handles the request without `HttpFanout`. */
  readonly alone: Effect.Effect<A, E, R>
  /** Whether the request can be interrupted while it waits for another one, even if its caller cannot. */
  readonly mayLeave: boolean
}

const takePart = <A, E, R, Asking>(
  dlock: Dlock.Service,
  settings: HttpSettings<Asking>,
  asking: Cache.Asking,
  { alone, mayLeave, produce, replay }: Participation<A, E, R>
): Effect.Effect<A, E | BackendError | FanoutError, R> =>
  Effect.suspend(() => {
    const handover = new Handover<A, E>()
    const made = handover.job(produce)
    const job = Effect.flatMap(within, (ids) => Effect.provideService(made, within, [...ids, asking.id]))
    const shared = Cache.share(dlock, settings, asking, job)
    return (mayLeave ? Effect.interruptible(shared) : shared).pipe(
      Effect.catch((error): Effect.Effect<Outcome.HttpOutcome, BackendError | FanoutError> => {
        switch (error._tag) {
          case "BackendError":
          case "FanoutError":
            return settings.fanout.onBackendError === "fail" ? Effect.fail(error) : Effect.succeed(Outcome.alone)
          case "InvalidKeyError":
            return Effect.die(error)
          default:
            return Effect.succeed(error)
        }
      }),
      Effect.flatMap((outcome) =>
        Effect.flatMap(outcome._tag === "Alone" ? handover.take : Effect.succeedNone, (live) =>
          Option.isSome(live)
            ? live.value
            : Effect.flatMap(replay(outcome), Option.match({ onNone: () => alone, onSome: Effect.succeed })))
      ),
      Effect.ensuring(handover.leave)
    )
  })

// -------------------------------------------------------------------------------------------------------------- client

export const client =
  (options: HttpFanout.Options<HttpClientRequest.HttpClientRequest> = {}) =>
  <E extends HttpClientError.HttpClientError, R>(
    self: HttpClient.HttpClient.With<E, R>
  ): Effect.Effect<
    HttpClient.HttpClient.With<HttpClientError.HttpClientError | BackendError | FanoutError, R>,
    never,
    Tag
  > =>
    Effect.flatMap(Effect.zip(Tag, Edition.Internals.senderOf(self)), ([dlock, send]) => {
      const settings = decode(options)
      const namespace = settings.keepMillis > 0 ? "http-client/3" : "http-client/2"
      return Effect.succeed(HttpClient.transform(self, (alone, request) => {
        const asks = Effect.gen(function*() {
          const init = yield* Effect.serviceOption(FetchHttpClient.RequestInit)
          const asked = yield* Client.factsOf(request, settings.key?.(request), init)
          const scope = Option.getOrUndefined(yield* Effect.serviceOption(Scope.Scope))
          return { asked, scope, shared: yield* shareUnlessWithin(namespace, asked, settings.ignored) }
        })
        return Effect.flatMap(asks, ({ asked, scope, shared }) => {
          const mark = Request.markOf(namespace, asked)
          if (Option.isNone(shared) || send === undefined) {
            return settings.keepMillis > 0 && Request.isUnsafe(asked)
              ? Client.executeUnsafe(alone, Cache.invalidate(dlock, settings, mark))
              : alone
          }
          const sent = { method: request.method, headers: asked.headers }
          return takePart<
            HttpClientResponse.HttpClientResponse,
            HttpClientError.HttpClientError,
            R,
            HttpClientRequest.HttpClientRequest
          >(dlock, settings, { id: shared.value.id, mark, headers: asked.headers, isOrigin: false }, {
            produce: Client.produce(Edition.sendOutside(scope, send, request), sent, shared.value, settings.limits),
            replay: (outcome) => Client.replay(request, sent, outcome),
            alone,
            mayLeave: false
          })
        })
      }))
    })

const shareUnlessWithin = (namespace: Request.Namespace, asked: Request.RequestFacts, ignored: Request.Ignored) =>
  Effect.zipWith(
    Request.share(namespace, asked, ignored),
    within,
    (shared, ids) => Option.filter(shared, ({ id }) => !ids.includes(id))
  )

// ---------------------------------------------------------------------------------------------------------- middleware

export const middleware = (options: HttpFanout.Options<HttpServerRequest.HttpServerRequest> = {}) => {
  const decoded = lazy(() => decode(options))
  return <E, R>(
    app: Server.App<HttpServerResponse.HttpServerResponse, E, R>
  ): Server.App<HttpServerResponse.HttpServerResponse, E | BackendError | FanoutError, R | Tag> => {
    return Effect.suspend(() => handle(app, decoded()))
  }
}

const handle = <E, R>(
  app: Server.App<HttpServerResponse.HttpServerResponse, E, R>,
  settings: HttpSettings<HttpServerRequest.HttpServerRequest>
): Server.App<HttpServerResponse.HttpServerResponse, E | BackendError | FanoutError, R | Tag> => {
  const namespace = settings.keepMillis > 0 ? "http-server/3" : "http-server/2"
  return Effect.gen(function*() {
    const request = yield* HttpServerRequest.HttpServerRequest
    const asked = yield* Server.factsOf(request, settings.key?.(request))
    const shared = yield* shareUnlessWithin(namespace, asked, settings.ignored)
    const mark = Request.markOf(namespace, asked)
    if (Option.isNone(shared) || !(yield* Edition.Internals.canShareHandlers)) {
      return yield* settings.keepMillis > 0 && Request.isUnsafe(asked)
        ? Server.respondUnsafe(app, Cache.invalidate(yield* Tag, settings, mark))
        : app
    }
    let hasReachedApp = false
    const handler = Effect.suspend(() => {
      hasReachedApp = true
      return app
    })
    const given = yield* takePart<Server.Given, E, R | ServerRequest, ServerRequest>(
      yield* Tag,
      settings,
      { id: shared.value.id, mark, headers: request.headers, isOrigin: true },
      {
        produce: Server.produce(handler, request, shared.value, settings.limits),
        replay: (outcome) => Server.replay(request, outcome),
        alone: Effect.map(handler, (response) => ({ response, served: false, redaction: undefined })),
        // The platform runs middleware uninterruptibly. A request that waits for another one can stop anyway.
        mayLeave: true
      }
    ).pipe(Effect.onError(() => hasReachedApp ? Effect.void : Edition.Internals.redact(Redaction.everything)))
    if (given.redaction !== undefined) yield* Edition.Internals.redact(given.redaction)
    // A middleware of `HttpServer.serve` has run the functions of the server already, so they are applied here.
    if (!given.served) return given.response
    return yield* Server.finish(yield* Edition.Internals.takeHandlers, request, given.response)
  })
}
