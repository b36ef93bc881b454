/** examples/server.ts on Effect 3, around the shield that docs/web-servers.md gives for that edition. */
import { HttpRouter, HttpServer, HttpServerRequest, HttpServerResponse } from "@effect/platform"
import { NodeHttpServer, NodeRuntime } from "@effect/platform-node"
import { Config, Effect, Layer } from "effect"
import { Dlock, Singleton } from "effect-dlock"
import { createServer } from "node:http"
import { charge, layerDrain } from "../../../../docs/web-servers.md"

const server = createServer()

const Server = HttpRouter.empty.pipe(
  HttpRouter.post(
    "/customers/:id/charge",
    Effect.flatMap(HttpRouter.params, ({ id = "" }) => Effect.as(charge(id), HttpServerResponse.empty({ status: 200 })))
  ),
  HttpRouter.get(
    "/chat",
    HttpServerRequest.upgrade.pipe(
      Effect.flatMap((socket) => socket.run(() => {})),
      Effect.as(HttpServerResponse.empty())
    )
  ),
  HttpServer.serve(),
  Layer.provide(NodeHttpServer.layerConfig(() => server, { port: Config.integer("PORT") }))
)

// On Effect 3, `runMain` handles only the first signal, so a repeated one would kill the process.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {})

Singleton.cron("nightly", "0 3 * * *", Effect.log("cleaning up"), { maxRun: "30 minutes", recover: true }).pipe(
  Layer.provide(layerDrain(server)),
  Layer.provide(Server),
  Layer.provide(Dlock.layerRedisConfig({ url: Config.redacted("REDIS_URL") })),
  // Provide your database's layer here, so that it closes last.
  Layer.launch,
  NodeRuntime.runMain
)
