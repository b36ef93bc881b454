/**
 * Request coalescing for Effect's HTTP client and server: while one process waits for a response, identical requests of
 * all processes wait for the same response.
 *
 * {@link layer} and {@link client} protect an upstream, {@link middleware} the routes of a server. Responses are not
 * cached, unless you set `keep`.
 *
 * `GET` and `HEAD` requests share a response if they have the same method, URL and headers. All headers count, except
 * {@link harmlessHeaders} and those in the option `ignore`. So two users, two tenants and two languages never share,
 * and two callers with the same token do. The option `vary` lists the headers that count instead. The
 * `FetchHttpClient.RequestInit` counts too, and on a server the client's address. A client's request to a loopback or
 * link-local address, such as `localhost`, is shared only by processes with the same host name.
 *
 * These requests are never shared:
 *
 * - with a body, with `Range`, `Upgrade` or `Cache-Control: no-store`;
 * - with a user in the URL, `credentials: "include"`, your own `Fetch`, or an object in `RequestInit`, such as a
 *   `signal`, unless there is a `key`;
 * - with a parameter that is `Redacted` or named in Effect's `UrlParams.CurrentRedactedNames`, unless there is a `key`.
 *
 * Some responses are for a single caller. The caller that sent the request gets such a response unchanged, and all
 * others send their own request:
 *
 * - with `Set-Cookie`, or with `Cache-Control: private` or `no-store`;
 * - with a `Vary` that would have given another caller a different response, unless there is a `key`;
 * - after redirects that changed more of the URL than its scheme, host, port or trailing slash;
 * - a 304 or a 412, if the other caller has different conditional headers;
 * - bodies over `maxBodyBytes`, and streams: `text/event-stream`, and bodies that do not end within `maxBodyTime`.
 *
 * After `maxRun`, a request is cancelled, even a long poll, and its callers send their own, or fail under
 * `onBackendError: "fail"`.
 *
 * Redis stores the response unchanged. The names of its keys, and the spans of this library, have only hashes of the
 * URL, the headers, `identity` and the result of `key`. [The manual](../docs/http.md) has an introduction.
 *
 * @module
 * @since 4.0.0
 */
import type * as Edition from "#edition"
import type * as Effect from "effect/Effect"
import type * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientError from "effect/http/HttpClientError"
import type * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import type * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import type { BackendError, FanoutError } from "./DlockError.js"
import type { Dlock } from "./internal/api/tag.js"
import * as internal from "./internal/http/httpFanout.js"

/**
 * The options of {@link layer}, {@link client} and {@link middleware}. All processes that share responses should use
 * the same ones.
 *
 * @since 4.0.0
 * @category Models
 */
export interface Options<Request> {
  /**
   * Says whose credentials are added where this module cannot see them, such as the cookies, token or certificate of
   * the client that {@link client} wraps. Only requests with the same `identity` share a response, even with `key`. Use
   * the name of the user or the account, or any constant if the client adds no credentials. {@link client} requires
   * this option or `key`.
   *
   * @since 4.20.0
   */
  readonly identity?: string | undefined
  /**
   * Further request headers that do not affect the response, in addition to {@link harmlessHeaders}: names in any case,
   * or patterns for lower-case names. Ignoring a header that identifies the user gives one user's response to another.
   * The same goes for a tenant in `X-Forwarded-Host`. Defaults to none.
   */
  readonly ignore?: ReadonlyArray<string | RegExp> | undefined
  /**
   * The only request headers that affect the response: names in any case, or patterns for lower-case names. All others
   * do not count, so **a header that identifies the user or the tenant must be in this list**, such as
   * `X-Forwarded-Host`. Defaults to all headers except {@link harmlessHeaders} and those in `ignore`.
   *
   * A request with credentials or conditions is not shared, unless `vary` or `ignore` mentions that header. These are
   * `Authorization`, `Cookie`, `Proxy-Authorization`, those that Effect keeps out of logs, `If-None-Match` and similar.
   */
  readonly vary?: ReadonlyArray<string | RegExp> | undefined
  /**
   * Identifies a request of one method, instead of its URL and headers. It must contain everything that a response
   * depends on, such as the host and the user. It also overrides the response's `Vary`, so prefer `vary`. Only its
   * hash is stored. Return `Option.none()` to leave a request unshared.
   */
  readonly key?: ((request: Request) => string | Option.Option<string>) | undefined
  /**
   * As for {@link Dlock.fanout}: how long a process that died during its request can block the others. Defaults to the
   * layer's `ttl`.
   */
  readonly ttl?: Edition.DurationInput | undefined
  /**
   * Cancels a shared request after this time, which includes the time for which its body is held back. Its callers then
   * act on `onBackendError`. `Infinity` means no limit. Defaults to the layer's `fanout.maxRun`, but ends at the
   * latest 30 seconds after the caller that sent the request has given up. So set it if a response can take longer
   * than your callers wait. A stream that its caller already has is not cut off.
   *
   * @since 4.14.0
   */
  readonly maxRun?: Edition.DurationInput | undefined
  /**
   * Caches responses for that long, or for as long as they are fresh if that is shorter. The cache keeps the rules of
   * HTTP for a shared cache (RFC 9111). It stores statuses that HTTP allows to cache by default (200, 301 and 404, but
   * not 302 and 500), and sends them with their `Age`. It stores a response to a request with `Authorization` only if
   * the response has `Cache-Control: public`, `must-revalidate` or `s-maxage`. Defaults to none.
   *
   * A response is fresh for its `s-maxage`, `max-age` or `Expires`, in that order, less its `Age`. One with `no-cache`
   * or an invalid lifetime is not cached. A request bypasses the cache with `no-cache`, or with a `max-age` or
   * `min-fresh` that is not met. `stale-while-revalidate`, `must-understand`, `max-stale`, `only-if-cached` and
   * `Pragma` are ignored, and requests that differ only in `Cache-Control` or `Pragma` count as identical. The cache
   * never revalidates, and stores no ranges. Of a response that varies on an ignored header, it stores one variant.
   * To cache each variant, add that header to `vary`.
   *
   * A successful `PUT`, `POST`, `DELETE` or `PATCH` through a client or middleware with `keep`
   * [invalidates its URL](../docs/http.md#caching) in all processes, unless Redis is down.
   */
  readonly keep?: Edition.DurationInput | undefined
  /** The size limit of a shared body. Larger bodies are not read into memory. Defaults to 524,288. */
  readonly maxBodyBytes?: number | undefined
  /**
   * The time limit of a shared body, from its headers to its end. A slow stream can be held back for that long, unless
   * it is `text/event-stream` or its request has `Cache-Control: no-store`. Defaults to `5 seconds`.
   */
  readonly maxBodyTime?: Edition.DurationInput | undefined
  /**
   * The behaviour while Redis is down. `"run"` shares responses within this process. `"fail"` fails with
   * {@link BackendError}, or with {@link FanoutError} if a result cannot be read. A connection that is known to be
   * down does not delay a request. A Redis that accepts connections but does not respond delays it by the layer's
   * `commandTimeout`. With `keep`, callers that joined a cacheable response wait again, and share a second request.
   * `"fail"` also fails with `FanoutError` after `maxRun`. Defaults to `"run"`.
   */
  readonly onBackendError?: "run" | "fail" | undefined
}

/**
 * The request headers that are ignored when requests are compared: connection headers, tracing headers and
 * `Accept-Encoding`.
 *
 * A `Content-Length` of 0 does not count either. A response that names one of them in `Vary`, or is encoded, is shared
 * only by requests with the same value.
 *
 * @since 4.0.0
 * @category Models
 */
export const harmlessHeaders: ReadonlyArray<string> = internal.harmlessHeaders

/**
 * Like {@link Options}, for callers that never see an error of Redis.
 *
 * @since 4.0.0
 * @category Models
 */
export interface RunOptions<Request> extends Options<Request> {
  readonly onBackendError?: "run" | undefined
}

/**
 * Replaces `FetchHttpClient.layer` with a client that shares responses, as {@link client} describes.
 *
 * It compares requests as `fetch` gets them, including the cookies and tokens that you add on top, and the
 * `FetchHttpClient.RequestInit` of the layer or the call. A `retry` that you add runs for each caller.
 *
 * **Gotchas**: with your own `FetchHttpClient.Fetch` it shares nothing, unless there is a `key`. If a global dispatcher
 * or a patched `globalThis.fetch` adds credentials, set `identity`. For `onBackendError: "fail"`, use {@link client}.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { Dlock } from "effect-dlock"
 * import * as HttpFanout from "effect-dlock/HttpFanout"
 *
 * export const HttpClientLive = HttpFanout.layer({ keep: "1 minute" }).pipe(
 *   Layer.provide(Dlock.layerRedis({ url: "redis://localhost:6379" }))
 * )
 * ```
 *
 * @since 4.20.0
 * @category Layers
 * @function
 */
export const layer: (
  options?: RunOptions<HttpClientRequest.HttpClientRequest>
) => Layer.Layer<HttpClient.HttpClient, never, Dlock> = internal.layer

/** The options of which {@link client} needs at least one. */
type IdentityOrKey = { readonly identity: string } | { readonly key: object }

/**
 * Returns a client that shares responses. Of all identical requests in all processes, only one at a time reaches the
 * upstream. It requires `identity` or `key`, so prefer {@link layer} if you use `fetch`.
 *
 * Each caller gets its own response with the same status, headers and body. Headers about the connection are left out,
 * and so are those about the encoding of a body that the client has decoded.
 *
 * Requests are compared as they are sent, after `HttpClient.mapRequest` and similar functions, whether you apply these
 * before or after. The query string is compared as written, because only the upstream knows whether its order matters.
 *
 * A client [reads its own writes](../docs/http.md#reading-your-own-writes). To ensure that, it shares its requests for a
 * path that it has written only among its own callers, for `maxRun` (or five minutes, if you pass none) plus `keep`. A
 * URL that the write has invalidated stays shared by all. A client remembers 10,000 paths. Beyond that, it shares less
 * with other processes, and with `keep` only the written URL is sure to be fresh.
 *
 * Whatever you applied to the client before (`retry`, `filterStatus`, `followRedirects`) runs once for all callers. An
 * error status is a value, not an error. All callers share a client error: it has the same tag, reason and message, and
 * the caller's own request. An error while the body is read fails the request.
 *
 * **Interruption**: a caller that is interrupted or times out does not affect the others. The request is interrupted
 * when no caller is left, or after `maxRun`.
 *
 * **Gotchas**: it cannot see the cookies, tokens or certificates that the wrapped client adds, so `identity` must say
 * whose they are. If they differ between calls, use {@link layer}. A response that turns out to be a stream after a
 * part was read keeps its connection until it is read or its scope closes. If the wrapped client changes the path or
 * the query other than by `mapRequest`, that counts as a redirect.
 *
 * @example
 * ```ts
 * import { Effect } from "effect"
 * import { HttpClient } from "effect/http"
 * import * as HttpFanout from "effect-dlock/HttpFanout"
 *
 * // The wrapped client presents the certificate of the billing service.
 * export const billing = Effect.flatMap(HttpClient.HttpClient, HttpFanout.client({ identity: "billing" }))
 * ```
 *
 * @see {@link middleware} for the routes of a server
 *
 * @since 4.0.0
 * @category Combinators
 * @function
 */
export const client: {
  (options: RunOptions<HttpClientRequest.HttpClientRequest> & IdentityOrKey): <
    E extends HttpClientError.HttpClientError,
    R
  >(
    self: HttpClient.HttpClient.With<E, R>
  ) => Effect.Effect<HttpClient.HttpClient.With<HttpClientError.HttpClientError, R>, never, Dlock>
  (
    options: Options<HttpClientRequest.HttpClientRequest> & IdentityOrKey
  ): <E extends HttpClientError.HttpClientError, R>(
    self: HttpClient.HttpClient.With<E, R>
  ) => Effect.Effect<
    HttpClient.HttpClient.With<HttpClientError.HttpClientError | BackendError | FanoutError, R>,
    never,
    Dlock
  >
  // SAFETY: with `onBackendError: "run"` those errors do not come.
} = internal.client as typeof client

/**
 * Protects the routes of a server against stampedes. While a handler runs for a request in any process, identical
 * requests wait for its response.
 *
 * The host of the request is part of its URL. Use it with `HttpRouter.middleware`, a single handler, or
 * `HttpServer.serve`.
 *
 * The handler runs for the first request, in a scope of its own. If it fails, all callers get the response that the
 * server would have made of the failure. The cause is logged once if the status is 500 or more. So handle errors inside
 * the handler.
 *
 * **Interruption**: a client that disconnects does not affect the others. The handler is interrupted when no client is
 * left, or after `maxRun`.
 *
 * What a route hides from the access log and the span stays hidden for all requests that share its response. A request
 * that is cancelled while it waits never reaches its route, so its path is logged as `/REDACTED`.
 *
 * Clients with different addresses share nothing, with or without a proxy, until you put `X-Forwarded-For` into
 * `ignore`, or set `vary`. The same goes for `User-Agent`. Let `X-Forwarded-Host`, `-Port` and `-Proto` count, because
 * they tell sites apart.
 *
 * **Gotchas**: if a handler uses more than the URL and the headers, such as a client certificate, put it into
 * `key`. As the middleware of `HttpServer.serve` it sees only responses, so clients see a failure, but its cause is
 * not logged. Apply it to the app if you need the log.
 *
 * @example
 * ```ts
 * import { Effect } from "effect"
 * import { HttpRouter, HttpServerResponse } from "effect/http"
 * import * as HttpFanout from "effect-dlock/HttpFanout"
 *
 * const report = Effect.delay(HttpServerResponse.json({ total: 42 }), "2 seconds")
 *
 * // This ignores cookies, so use it only for routes that give all users the same response.
 * const sharedByAll = HttpFanout.middleware({ ignore: ["cookie", "user-agent", "x-forwarded-for"], keep: "1 second" })
 *
 * export const ServerLive = HttpRouter.serve(HttpRouter.add("GET", "/report", sharedByAll(report)))
 * ```
 *
 * @see {@link layer} for outgoing requests
 *
 * @since 4.0.0
 * @category Combinators
 * @function
 */
export const middleware: {
  (options?: RunOptions<HttpServerRequest.HttpServerRequest>): <E, R>(
    app: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | HttpServerRequest.HttpServerRequest>
  ) => Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | HttpServerRequest.HttpServerRequest | Dlock>
  (options: Options<HttpServerRequest.HttpServerRequest>): <E, R>(
    app: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | HttpServerRequest.HttpServerRequest>
  ) => Effect.Effect<
    HttpServerResponse.HttpServerResponse,
    E | BackendError | FanoutError,
    R | HttpServerRequest.HttpServerRequest | Dlock
  >
  // SAFETY: as above.
} = internal.middleware as typeof middleware
