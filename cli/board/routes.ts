/** The routes of the board: the files of its page, and the request that releases a lock. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { createHash, timingSafeEqual } from "node:crypto"
import script from "page:script"
import * as Dlock from "../../src/Dlock.js"
import { formatError } from "../shared/errors.js"
import { lockKinds } from "../shared/flags.js"
import type { ReleaseRequest } from "./messages.js"
import page from "./page/page.html"
import style from "./page/style.css"
import type { Request, Response } from "./server.js"

const files: Readonly<Record<string, Response>> = {
  "GET /": { status: 200, type: "text/html", body: page },
  "GET /main.js": { status: 200, type: "text/javascript", body: script },
  "GET /style.css": { status: 200, type: "text/css", body: style }
}

const text = (status: number, body: string): Response => ({ status, type: "text/plain", body })

const decode = Schema.decodeUnknownEffect(Schema.fromJsonString(
  Schema.Struct({
    key: Schema.String,
    kind: Schema.Literals(lockKinds),
    force: Schema.Boolean
  }) satisfies Schema.Codec<ReleaseRequest>
))

const release = (body: string): Effect.Effect<Response, never, Dlock.Dlock> =>
  decode(body).pipe(
    Effect.flatMap(({ force, key, kind }) => (force ? Dlock.forceRelease : Dlock.askRelease)(key, kind)),
    Effect.match({
      onFailure: (error) => text(error._tag === "BackendError" ? 502 : 400, formatError(error)),
      onSuccess: (holders) => text(200, String(holders))
    })
  )

const digest = (secret: string): Buffer => createHash("sha256").update(secret).digest()

/** Without a token, the board is read-only. */
export const handleRequest = (
  token: string | undefined,
  { authorization = "", body, route }: Request
): Effect.Effect<Response, never, Dlock.Dlock> => {
  const file = files[route]
  if (file !== undefined) return Effect.succeed(file)
  if (route !== "POST /release") return Effect.succeed(text(404, "There is nothing here"))
  // Digests have the same length, so the duration of the comparison reveals nothing.
  const isAllowed = token !== undefined && timingSafeEqual(digest(authorization), digest(`Bearer ${token}`))
  return isAllowed ? release(body) : Effect.succeed(text(403, "Open the address that dlock board --release prints"))
}
