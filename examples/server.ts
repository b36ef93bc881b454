import { NodeHttpServer, NodeRuntime } from "@effect/platform-node"
import { Config, Effect, Layer } from "effect"
import { Dlock, DlockError } from "effect-dlock"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { PrometheusMetrics } from "effect/observability"
import { createServer } from "node:http"
import { charge, Nightly, rate, report } from "./shop.js"

const busy = (error: unknown) => Effect.as(Effect.logWarning(error), HttpServerResponse.empty({ status: 503 }))

/**
 * Responds with 503 for a busy key or an outage. The router logs other errors, such as a lost lock, and sends 500. Wrap
 * a call of the library inside a job in `Effect.orDie`, or work that has started can get a 503.
 */
const respond = <A, E, R>(work: Effect.Effect<A, E, R>) =>
  work.pipe(
    Effect.flatMap((result) => HttpServerResponse.json(result)),
    Effect.catchIf(
      (error) => error instanceof DlockError.LockAcquisitionError || error instanceof DlockError.BackendError,
      busy
    )
  )

const Routes = Layer.mergeAll(
  HttpRouter.add(
    "POST",
    "/customers/:id/charge",
    Effect.flatMap(HttpRouter.params, ({ id = "" }) => respond(charge(id)))
  ),
  HttpRouter.add("GET", "/report", respond(report)),
  HttpRouter.add("GET", "/rate", respond(rate)),
  HttpRouter.add("GET", "/ready", Dlock.health.pipe(Effect.as(HttpServerResponse.empty()), Effect.catch(busy))),
  PrometheusMetrics.layerHttp()
)

const Server = HttpRouter.serve(Routes).pipe(
  Layer.provide(NodeHttpServer.layerConfig(createServer, { port: Config.Port("PORT") }))
)

// One `Dlock` layer serves both the routes and the job. On SIGTERM, `runMain` closes it, which releases all locks.
Nightly.pipe(
  Layer.provideMerge(Server), // the job starts last, and stops first
  Layer.provide(Dlock.layerRedisConfig({ url: Config.Redacted("REDIS_URL") })),
  Layer.launch,
  NodeRuntime.runMain
)
