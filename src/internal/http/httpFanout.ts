/** Connects HTTP to `fanout`: each request that can share its response joins a flight. */
import * as Edition from "#http-edition"
import * as Clock from "effect/Clock"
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
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, FanoutError } from "../../DlockError.js"
import type * as HttpFanout from "../../HttpFanout.js"
import * as Durations from "../api/options/durations.js"
import * as FanoutOptions from "../api/options/fanout.js"
import * as Input from "../api/options/input.js"
import { Dlock as Tag } from "../api/tag.js"
import { defaultMaxRunMillis } from "../timing/limits.js"
import { lazy } from "../util/values.js"
import type { Limits } from "./body.js"
import * as Cache from "./cache.js"
import * as Client from "./client.js"
import { headerNames, requestKey } from "./options.js"
import { OwnWrites } from "./ownWrites.js"
import * as Redaction from "./redaction.js"
import * as Request from "./request.js"
import * as Server from "./server.js"
import * as Outcome from "./storedResponse.js"
import { type ProducedOutcome, UnsharedResponse } from "./unshared.js"

type ClientRequest = HttpClientRequest.HttpClientRequest
type ServerRequest = HttpServerRequest.HttpServerRequest

interface HttpSettings<Req> extends Cache.CacheSettings {
  readonly identity: string | undefined
  readonly ignored: Request.Ignored
  readonly key: HttpFanout.Options<Req>["key"]
  readonly limits: Limits
  /** The layer's `maxRun` is not known here, so its default stands in for it. */
  readonly maxRunMillis: number
}

export const harmlessHeaders = Request.harmless

const defaults = { maxBodyBytes: 524_288, maxBodyTime: "5 seconds" } as const

/**
 * Without `maxRun`, a request counts as hung once it has outlasted its own caller by this time. New callers would keep it
 * going otherwise. A shorter time would cancel long polls, and multiply the requests to an overloaded upstream.
 * A time that grows would keep a URL dead long after an outage.
 */
const orphanMillis = 30_000

/** A cache obeys these request headers itself. */
const cacheHeaders = ["cache-control", "pragma"]

/** Room for the rest of a payload: headers, and the message of an error. */
const overheadBytes = 131_072

/** Base64 turns three bytes into four. */
const maxBodyBytesMax = (FanoutOptions.payloadBytesMax - overheadBytes) / 4 * 3

const decode = <Req>(options: HttpFanout.Options<Req>): HttpSettings<Req> => {
  const { identity, ignore = [], keep, key, maxRun, onBackendError = "run", ttl, vary } = options
  const maxBytes = FanoutOptions.payloadBytes(
    "maxBodyBytes",
    options.maxBodyBytes ?? defaults.maxBodyBytes,
    maxBodyBytesMax
  )
  const maxMillis = Durations.finiteMillis("maxBodyTime", options.maxBodyTime ?? defaults.maxBodyTime)
  const maxPayloadBytes = Math.ceil(maxBytes / 3) * 4 + overheadBytes
  const fanout = { ttl, maxRun, onBackendError, maxPayloadBytes }
  // This refuses invalid options now, and not at the first request.
  const { maxRunMillis } = FanoutOptions.decode(fanout, {
    ttlMillis: maxMillis,
    maxPayloadBytes,
    maxRunMillis: defaultMaxRunMillis
  })
  if (identity !== undefined && (typeof identity !== "string" || identity === "")) {
    throw Input.invalid("identity", "a string that is not empty", identity)
  }
  const keepMillis = Durations.cacheMillis("keep", keep)
  const byKey = requestKey("key", key)
  const ignored = [...headerNames("ignore", ignore), ...keepMillis > 0 ? cacheHeaders : []]
  return {
    identity,
    ignored: Request.ignoring(ignored, vary === undefined ? undefined : headerNames("vary", vary)),
    key: byKey,
    limits: { maxBytes, maxTime: Duration.millis(maxMillis) },
    maxRunMillis,
    keepMillis,
    orphanMillis: maxRun === undefined ? orphanMillis : undefined,
    fanout: { ...fanout, schema: Outcome.schema }
  }
}

/** The ids of the jobs that this fiber runs in. A request for one of them would wait for itself. */
const enclosingJobs = Context.Reference<ReadonlyArray<string>>("effect-dlock/HttpFanout/within", {
  defaultValue: () => []
})

/** How a client or a server handles one request. */
interface RequestHandler<A, E, R> {
  readonly produce: Effect.Effect<ProducedOutcome<A, E>, never, R | Scope.Scope>
  /** `None` if the outcome does not fit the request. */
  readonly replay: (outcome: Outcome.HttpOutcome) => Effect.Effect<Option.Option<A>, E>
  /** Handles the request without `HttpFanout`. */
  readonly alone: Effect.Effect<A, E, R>
  /** Whether the request can be interrupted while it waits for another one, even if its caller cannot. */
  readonly isInterruptible: boolean
}

const joinFlight = <A, E, R, Req>(
  dlock: Dlock.Service,
  settings: HttpSettings<Req>,
  request: Cache.ShareableRequest,
  { alone, isInterruptible, produce, replay }: RequestHandler<A, E, R>
): Effect.Effect<A, E | BackendError | FanoutError, R> =>
  Effect.suspend(() => {
    const unshared = new UnsharedResponse<A, E>()
    const ownJob = unshared.job(produce)
    const job = Effect.flatMap(
      enclosingJobs,
      (ids) => Effect.provideService(ownJob, enclosingJobs, [...ids, request.id])
    )
    const shared = Cache.share(dlock, settings, request, job)
    return (isInterruptible ? Effect.interruptible(shared) : shared).pipe(
      Effect.catch((error): Effect.Effect<Outcome.HttpOutcome, BackendError | FanoutError> => {
        if (error._tag === "InvalidKeyError") return Effect.die(error)
        return settings.fanout.onBackendError === "fail" ? Effect.fail(error) : Effect.succeed(Outcome.alone)
      }),
      Effect.flatMap((outcome) =>
        Effect.flatMap(outcome._tag === "Alone" ? unshared.take : Effect.succeedNone, (live) =>
          Option.isSome(live)
            ? live.value
            : Effect.flatMap(replay(outcome), Option.match({ onNone: () => alone, onSome: Effect.succeed })))
      ),
      Effect.ensuring(unshared.leave)
    )
  })

// -------------------------------------------------------------------------------------------------------------- client

const needsIdentity = "effect-dlock: `HttpFanout.client` cannot see the cookies, tokens or certificates that a " +
  "client adds. Use `HttpFanout.layer`, or say whose they are with the option `identity`"

/** Nothing lies between this client and `fetch`, so it sees each request as it is sent. */
export const layer = (
  options: HttpFanout.RunOptions<ClientRequest> = {}
): Layer.Layer<HttpClient.HttpClient, never, Tag> => {
  const shared = Effect.gen(function*() {
    const settings = decode(options)
    const { onBackendError } = settings.fanout
    if (onBackendError !== "run") {
      throw Input.invalid("onBackendError", `"run" in \`HttpFanout.layer\``, onBackendError)
    }
    const client = yield* wrap(yield* HttpClient.HttpClient, settings, yield* Effect.context<never>())
    // SAFETY: with `onBackendError: "run"` only the errors of a client come.
    return client as HttpClient.HttpClient
  })
  // A memoized one would have the `RequestInit` and the `Fetch` of the place where it was built first.
  return Layer.provide(Layer.effect(HttpClient.HttpClient, shared), Layer.fresh(FetchHttpClient.layer))
}

export const client =
  (options: HttpFanout.Options<ClientRequest> = {}) =>
  <E extends HttpClientError.HttpClientError, R>(self: HttpClient.HttpClient.With<E, R>): Wrapped<R> =>
    Effect.suspend(() => {
      const settings = decode(options)
      const { identity, key } = settings
      if (identity !== undefined) return wrap(self, settings)
      if (key === undefined) throw new TypeError(needsIdentity)
      // A `key` that reads a missing header returns undefined, and then nothing says whose request it is.
      return wrap(self, { ...settings, key: (request) => key(request) ?? Option.none() })
    })

type Wrapped<R> = Effect.Effect<
  HttpClient.HttpClient.With<HttpClientError.HttpClientError | BackendError | FanoutError, R>,
  never,
  Tag
>

/** `built` has the services that `self` adds to those of each call, if they are known. */
const wrap = <E extends HttpClientError.HttpClientError, R>(
  self: HttpClient.HttpClient.With<E, R>,
  settings: HttpSettings<ClientRequest>,
  built?: Context.Context<never>
): Wrapped<R> =>
  Effect.zipWith(Tag, Edition.Internals.senderOf(self), (dlock, send) => {
    const namespace = settings.keepMillis > 0 ? "http-client/3" : "http-client/2"
    const ownWrites = new OwnWrites(settings.maxRunMillis + settings.keepMillis)

    const identify = (request: ClientRequest, services: Context.Context<never>) =>
      Effect.gen(function*() {
        const facts = yield* Client.factsOf(request, settings.key?.(request), services)
        const generationId = Request.generationIdOf(namespace, facts)
        const { ofGeneration, ofId } = ownWrites.marksOf(facts, generationId, yield* Clock.currentTimeMillis)
        return { facts, generationId, ofGeneration, shared: yield* shareUnlessNested(namespace, facts, settings, ofId) }
      })

    // Only this step gets the layer's services. They include its scope, which must not be taken for the caller's.
    const prepare = (request: ClientRequest, own: Context.Context<never>) => {
      if (built === undefined) return identify(request, own)
      const services = Context.merge(built, own)
      return Effect.provide(identify(request, services), services)
    }

    const invalidate = (generationId: string): Effect.Effect<string | undefined> =>
      settings.keepMillis === 0
        ? Effect.succeed(undefined)
        : Effect.map(Cache.invalidate(dlock, settings, generationId), (isDone) => isDone ? generationId : undefined)

    return HttpClient.transform(self, (alone, request) =>
      Effect.gen(function*() {
        const own = yield* Effect.context<never>()
        const { facts, generationId, ofGeneration: ownWrite, shared } = yield* prepare(request, own)
        if (Request.isUnsafe(facts)) {
          return yield* Client.executeUnsafe(alone, ownWrites.add(facts, invalidate(generationId)))
        }
        if (Option.isNone(shared) || facts.url === undefined || send === undefined) return yield* alone
        const scope = Option.getOrUndefined(Context.getOption(own, Scope.Scope))
        const logName = Request.logNameOf(namespace, facts)
        const sent = { method: request.method, url: facts.url, headers: facts.headers }
        return yield* joinFlight<
          HttpClientResponse.HttpClientResponse,
          HttpClientError.HttpClientError,
          R,
          ClientRequest
        >(
          dlock,
          settings,
          { id: shared.value.id, logName, generationId, ownWrite, headers: facts.headers, isOrigin: false },
          {
            produce: Client.produce(Edition.sendOutside(scope, send, request), sent, shared.value, settings.limits),
            replay: (outcome) => Client.replay(request, sent, outcome),
            alone,
            isInterruptible: false
          }
        )
      }))
  })

const shareUnlessNested = <Req>(
  namespace: Request.Namespace,
  facts: Request.RequestFacts,
  { identity, ignored }: HttpSettings<Req>,
  mark = ""
): Effect.Effect<Option.Option<Request.FlightId>> =>
  Effect.zipWith(Request.share(namespace, facts, ignored, identity), enclosingJobs, (shared, ids) =>
    shared.pipe(
      Option.map((flight) => ({ ...flight, id: flight.id + mark })),
      Option.filter(({ id }) => !ids.includes(id))
    ))

// ---------------------------------------------------------------------------------------------------------- middleware

export const middleware = (options: HttpFanout.Options<HttpServerRequest.HttpServerRequest> = {}) => {
  const decoded = lazy(() => decode(options))
  return <E, R>(
    app: Server.App<HttpServerResponse.HttpServerResponse, E, R>
  ): Server.App<HttpServerResponse.HttpServerResponse, E | BackendError | FanoutError, R | Tag> => {
    return Effect.gen(() => handle(app, decoded()))
  }
}

/** Not a generator function for each request, because V8 is slow to make the first call of one. */
function* handle<E, R>(
  app: Server.App<HttpServerResponse.HttpServerResponse, E, R>,
  settings: HttpSettings<HttpServerRequest.HttpServerRequest>
) {
  const namespace = settings.keepMillis > 0 ? "http-server/3" : "http-server/2"
  const request = yield* HttpServerRequest.HttpServerRequest
  const facts = yield* Server.factsOf(request, settings.key?.(request))
  const shared = yield* shareUnlessNested(namespace, facts, settings)
  const generationId = Request.generationIdOf(namespace, facts)
  if (Option.isNone(shared) || !(yield* Edition.Internals.canShareHandlers)) {
    return yield* settings.keepMillis > 0 && Request.isUnsafe(facts)
      ? Server.respondUnsafe(app, Effect.asVoid(Cache.invalidate(yield* Tag, settings, generationId)))
      : app
  }
  let hasReachedApp = false
  const handler = Effect.suspend(() => {
    hasReachedApp = true
    return app
  })
  const logName = Request.logNameOf(namespace, facts)
  const result = yield* joinFlight<Server.HandlerResult, E, R | ServerRequest, ServerRequest>(
    yield* Tag,
    settings,
    { id: shared.value.id, logName, generationId, headers: request.headers, isOrigin: true },
    {
      produce: Server.produce(handler, request, shared.value, settings.limits),
      replay: (outcome) => Effect.succeed(Server.replay(request, outcome)),
      alone: Effect.map(handler, (response) => ({ response, served: false, redaction: undefined })),
      // The platform runs middleware uninterruptibly. A request that waits for another one can stop anyway.
      isInterruptible: true
    }
  ).pipe(Effect.onError(() => hasReachedApp ? Effect.void : Edition.Internals.redact(Redaction.everything)))
  if (result.redaction !== undefined) yield* Edition.Internals.redact(result.redaction)
  // A middleware of `HttpServer.serve` has run the functions of the server already, so they are applied here.
  if (!result.served) return result.response
  return yield* Server.finish(yield* Edition.Internals.takeHandlers, request, result.response)
}
