/**
 * The web server of the board, for browsers on this machine. Any of them can read the board. A page of another site
 * cannot: no header allows it, and a foreign name that resolves to 127.0.0.1 is refused (DNS rebinding).
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import { UsageError } from "../shared/errors.js"

export interface Request {
  readonly route: string
  readonly query: URLSearchParams
  readonly authorization: string | undefined
  readonly body: string
}

export interface Response {
  readonly status: number
  readonly type: string
  readonly body: string
}

export interface Options {
  readonly port: number
  readonly handle: (request: Request) => Effect.Effect<Response>
}

/** The page loads nothing from other sites, sends nothing to them, and cannot be framed. */
const headers = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; " +
    "frame-ancestors 'none'",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store"
}

const isLocal = (host = ""): boolean => /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/.test(host)

/** Enough for the fencing tokens of 50,000 holders. */
const maxBodyLength = 1_000_000

const bodyOf = async (request: http.IncomingMessage): Promise<string> => {
  let body = ""
  for await (const chunk of request.setEncoding("utf8")) {
    body += chunk
    if (body.length > maxBodyLength) throw new Error("The body is too long")
  }
  return body
}

/** Returns the port. */
export const serve = ({ handle, port }: Options): Effect.Effect<number, UsageError, Scope.Scope> =>
  Effect.gen(function*() {
    const respond = async (request: http.IncomingMessage, response: http.ServerResponse) => {
      if (!isLocal(request.headers.host)) return response.writeHead(421, headers).end()
      const { pathname, searchParams: query } = new URL(request.url ?? "", "http://127.0.0.1")
      const { authorization } = request.headers
      const { body, status, type } = await Effect.runPromise(
        handle({ route: `${request.method} ${pathname}`, query, authorization, body: await bodyOf(request) })
      )
      response.writeHead(status, { ...headers, "content-type": `${type}; charset=utf-8` }).end(body)
    }
    const server = yield* Effect.acquireRelease(
      Effect.callback<http.Server, UsageError>((resume) => {
        const server = http.createServer((request, response) => {
          respond(request, response).catch(() => response.destroy())
        })
        const refused = new UsageError(
          `The port ${port} is in use or needs more permissions. Set another --port, or none`
        )
        server.once("error", () => resume(Effect.fail(refused)))
        server.listen({ port, host: "127.0.0.1" }, () => resume(Effect.succeed(server)))
      }),
      (server) =>
        Effect.sync(() => {
          server.close()
          server.closeAllConnections()
        })
    )
    // SAFETY: the server listens on a port.
    return (server.address() as AddressInfo).port
  })
