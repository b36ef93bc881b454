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
  /** The first message to a page. */
  readonly snapshot: () => string
}

export interface Server {
  readonly port: number
  /** Sends a message to all open pages. */
  readonly broadcast: (message: string) => Effect.Effect<void>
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

const maxBodyLength = 10_000

const bodyOf = async (request: http.IncomingMessage): Promise<string> => {
  let body = ""
  for await (const chunk of request.setEncoding("utf8")) {
    body += chunk
    if (body.length > maxBodyLength) throw new Error("The body is too long")
  }
  return body
}

/** A page that does not read its messages is disconnected. It connects again when it wakes up. */
const maxUnreadBytes = 50_000_000

const write = (page: http.ServerResponse, message: string): void => {
  if (page.writableLength > maxUnreadBytes) page.destroy()
  else page.write(`data: ${message}\n\n`)
}

export const serve = ({ handle, snapshot, port }: Options): Effect.Effect<Server, UsageError, Scope.Scope> =>
  Effect.gen(function*() {
    const pages = new Set<http.ServerResponse>()
    const respond = async (request: http.IncomingMessage, response: http.ServerResponse) => {
      const route = `${request.method} ${request.url}`
      if (!isLocal(request.headers.host)) return response.writeHead(421, headers).end()
      if (route === "GET /changes") {
        response.writeHead(200, { ...headers, "content-type": "text/event-stream" })
        write(response, snapshot())
        pages.add(response)
        response.once("close", () => pages.delete(response))
        return
      }
      const { authorization } = request.headers
      const { body, status, type } = await Effect.runPromise(
        handle({ route, authorization, body: await bodyOf(request) })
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
    return {
      // SAFETY: the server listens on a port.
      port: (server.address() as AddressInfo).port,
      broadcast: (message) => Effect.sync(() => pages.forEach((page) => write(page, message)))
    }
  })
