/**
 * A stand-in for the parts of `@effect/platform-node` that the examples use, with the same types. The real package
 * would install a second Redis client. test/package/install.test.ts runs the examples with the real package.
 */
import * as Config from "effect/Config"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServer from "effect/http/HttpServer"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as Layer from "effect/Layer"
import * as NetAddress from "effect/net/NetAddress"
import type * as Scope from "effect/Scope"
import type * as Http from "node:http"
import { Readable } from "node:stream"

export * as NodeRuntime from "@effect/platform-node-shared/NodeRuntime"

const toRequest = (incoming: Http.IncomingMessage): Request => {
  const { headers, method = "GET", url = "/" } = incoming
  const hasBody = method !== "GET" && method !== "HEAD"
  return new Request(new URL(url, `http://${headers.host ?? "localhost"}`), {
    method,
    headers: Object.entries(headers).map(([name, value = ""]): [string, string] => [name, String(value)]),
    ...hasBody ? { body: Readable.toWeb(incoming) as ReadableStream, duplex: "half" } : {}
  })
}

const serverOn = (server: Http.Server, port: number) =>
  HttpServer.make({
    address: NetAddress.inetAddressUnsafe(NetAddress.ipv4Loopback, port),
    serve: (effect, middleware) =>
      Effect.gen(function*() {
        const context = yield* Effect.context<never>()
        const app: typeof effect = middleware === undefined ? effect : middleware(effect)
        const handle = HttpEffect.toWebHandlerWith<never, HttpServerRequest | Scope.Scope>(context)(app)
        server.on("request", async (incoming: Http.IncomingMessage, outgoing: Http.ServerResponse) => {
          const response = await handle(toRequest(incoming))
          outgoing.writeHead(response.status, Object.fromEntries(response.headers))
          outgoing.end(Buffer.from(await response.arrayBuffer()))
        })
        yield* Effect.acquireRelease(
          Effect.callback<void>((resume) => void server.listen(port, "127.0.0.1", () => resume(Effect.void))),
          () => Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
        )
      })
  })

/** The stand-in uses only the port. */
interface Options {
  readonly port: number
  readonly host?: string
  readonly gracefulShutdownTimeout?: Duration.Input
}

export const NodeHttpServer = {
  layerConfig: (makeServer: () => Http.Server, options: Config.Wrap<Options>) =>
    Layer.merge(
      HttpServer.layerServices,
      Layer.effect(
        HttpServer.HttpServer,
        Effect.map(Config.unwrap(options), ({ port }) => serverOn(makeServer(), port))
      )
    )
}
