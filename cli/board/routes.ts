/** The routes of the board: the files of its page, its changes, and the request that releases a lock. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { createHash, timingSafeEqual } from "node:crypto"
import script from "page:script"
import * as Dlock from "../../src/Dlock.js"
import { formatError } from "../shared/errors.js"
import { lockKinds } from "../shared/flags.js"
import { count } from "../shared/view.js"
import type { Answer, ReleaseRequest } from "./messages.js"
import page from "./page/page.html"
import style from "./page/style.css"
import type { Poller } from "./poller.js"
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
    fencingTokens: Schema.Array(Schema.Int),
    force: Schema.Boolean
  }) satisfies Schema.Codec<ReleaseRequest>
))

const describeOutcome = ({ fencingTokens, force }: ReleaseRequest, reached: number): string => {
  if (reached === 0) return "Nothing was changed, because your choice no longer has the key."
  const gone = fencingTokens.length - reached
  const others = gone > 0 ? ` ${gone} no longer had the key.` : ""
  return force
    ? `Took the key from ${count(reached, "holder")}.${others}`
    : `Asked ${count(reached, "holder")} to stop.${others} One that hangs or has died cannot: force it, or wait.`
}

const release = (body: string): Effect.Effect<Response, never, Dlock.Dlock> =>
  Effect.gen(function*() {
    const request = yield* decode(body)
    const { fencingTokens, force, key, kind } = request
    const free = (fencingToken: number) => (force ? Dlock.forceRelease : Dlock.askRelease)(key, kind, { fencingToken })
    const counts = yield* Effect.forEach(fencingTokens, free, { concurrency: 16 })
    return text(200, describeOutcome(request, counts.reduce((sum, one) => sum + one, 0)))
  }).pipe(Effect.catch((error) => Effect.succeed(text(error._tag === "BackendError" ? 502 : 400, formatError(error)))))

const digest = (secret: string): Buffer => createHash("sha256").update(secret).digest()

/** Without a token, the board is read-only. */
export const handleRequest = (
  token: string | undefined,
  poller: Poller,
  { authorization = "", body, query, route }: Request
): Effect.Effect<Response, never, Dlock.Dlock> => {
  const file = files[route]
  if (file !== undefined) return Effect.succeed(file)
  // Digests have the same length, so the duration of the comparison reveals nothing.
  const mayRelease = token !== undefined && timingSafeEqual(digest(authorization), digest(`Bearer ${token}`))
  if (route === "GET /changes") {
    const answer: Answer = { ...poller.changeSince(Number(query.get("since"))), mayRelease }
    return Effect.succeed({ status: 200, type: "application/json", body: JSON.stringify(answer) })
  }
  if (route !== "POST /release") return Effect.succeed(text(404, "There is nothing here"))
  return mayRelease ? release(body) : Effect.succeed(text(403, "Open the address that dlock board --release prints"))
}
