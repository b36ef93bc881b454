/** An upstream on a real socket, which holds its responses until the test opens it. */
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import type * as Scope from "effect/Scope"
import * as http from "node:http"
import type { AddressInfo } from "node:net"

export interface Upstream {
  readonly url: string
  /** "METHOD path" of the requests so far. */
  readonly requests: Array<string>
  /** How many of them were cut off before they were answered. */
  readonly aborted: () => number
  /** Answers the pending requests, and answers later ones at once. */
  readonly open: Effect.Effect<void>
}

/** Each url is new, so that tests which run together share nothing. */
export const listen = (
  answer: (request: http.IncomingMessage, response: http.ServerResponse) => void,
  isOpen = false
): Effect.Effect<Upstream, never, Scope.Scope> =>
  Effect.gen(function*() {
    const requests: Array<string> = []
    let aborted = 0
    const held: Array<() => void> = []
    const server = http.createServer((request, response) => {
      requests.push(`${request.method} ${request.url}`)
      response.on("close", () => {
        if (!response.writableFinished) aborted++
      })
      if (isOpen) answer(request, response)
      else held.push(() => answer(request, response))
    })
    yield* Effect.acquireRelease(
      Effect.callback<void>((done) => void server.listen(0, "127.0.0.1", () => done(Effect.void))),
      () =>
        Effect.callback<void>((done) => {
          server.close(() => done(Effect.void))
          server.closeAllConnections()
        })
    )
    const { port } = server.address() as AddressInfo
    return {
      url: `http://127.0.0.1:${port}`,
      requests,
      aborted: () => aborted,
      open: Effect.sync(() => {
        isOpen = true
        for (const go of held.splice(0)) go()
      })
    }
  })

/** The platform's client on fetch, as it is without fanout. */
export const bare: Effect.Effect<HttpClient.HttpClient> = Effect.provide(HttpClient.HttpClient, FetchHttpClient.layer)
