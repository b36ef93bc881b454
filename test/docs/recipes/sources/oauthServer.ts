/** oidc-provider over HTTP. It accepts a refresh token once, and revokes the grant if it sees the token again. */
import { Effect, Schema } from "effect"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { Provider } from "../../../system/clients/packages/oidcProvider.js"

const Answer = Schema.Union([
  Schema.Struct({ error: Schema.String }),
  Schema.Struct({
    access_token: Schema.String,
    expires_in: Schema.Number,
    refresh_token: Schema.optional(Schema.String)
  })
])

const client = { client_id: "shop", client_secret: "secret" }

/** `beforeAnswer` runs when a request has been processed, so its refresh token is already spent. */
export const startOAuthServer = (beforeAnswer: Effect.Effect<void> = Effect.void) =>
  Effect.gen(function*() {
    const server = yield* Effect.acquireRelease(
      Effect.sync(() => createServer()),
      (server) => Effect.sync(() => server.close().closeAllConnections())
    )
    yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
    const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const provider = new Provider(issuer, {
      clients: [{
        ...client,
        grant_types: ["authorization_code", "refresh_token", "client_credentials"],
        redirect_uris: [issuer],
        token_endpoint_auth_method: "client_secret_post"
      }],
      features: { clientCredentials: { enabled: true } },
      rotateRefreshToken: true
    })
    const statuses: Array<number> = []
    const signals: Array<AbortSignal> = []
    provider.use(async (context, next) => {
      await next()
      statuses.push(context.status)
      await Effect.runPromise(beforeAnswer)
    })
    server.on("request", provider.callback())

    return {
      signals,
      statuses,
      /** The refresh token that a user's consent would give. */
      consent: Effect.promise(async () => {
        const parties = { accountId: "a", clientId: client.client_id }
        const grantId = await new provider.Grant(parties).save()
        return new provider.RefreshToken({ ...parties, grantId, scope: "offline_access" }).save()
      }),
      accepts: (token: string) =>
        Effect.promise(async () =>
          (await provider.AccessToken.find(token) ?? await provider.ClientCredentials.find(token)) !== undefined
        ),
      request: async (fields: Record<string, string>, signal: AbortSignal) => {
        signals.push(signal)
        const body = new URLSearchParams({ ...client, ...fields })
        const response = await fetch(`${issuer}/token`, { method: "POST", body, signal })
        const answer = Schema.decodeUnknownSync(Answer)(await response.json())
        if ("error" in answer) throw new Error(answer.error)
        const { access_token: accessToken, expires_in: expiresInSeconds, refresh_token: refreshToken = "" } = answer
        return { accessToken, expiresInSeconds, refreshToken }
      }
    }
  })
