/** `dlock board`: shows held locks, waiters and cron jobs live, in a browser on this machine. */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { randomBytes } from "node:crypto"
import type { Dlock, ListOptions } from "../../src/Dlock.js"
import * as RedisLayer from "../../src/RedisLayer.js"
import { describeEmptyList } from "../shared/emptyList.js"
import { kindFlag, kinds } from "../shared/flags.js"
import { toJson } from "../shared/json.js"
import { startsWith } from "../shared/listing.js"
import { serverOf, whereLooked } from "../shared/place.js"
import { connected, dlock } from "../shared/settings.js"
import { quote } from "../shared/view.js"
import type { Subject } from "./messages.js"
import { Poller } from "./poller.js"
import { handleRequest } from "./routes.js"
import type { Request } from "./server.js"
import { serve } from "./server.js"

const input = {
  startsWith,
  kinds: kindFlag(kinds),
  port: Flag.Int("port").pipe(
    Flag.withDescription("The port on 127.0.0.1. By default, a free one"),
    Flag.filter((port) => port >= 0 && port < 65_536, () => "a port up to 65535"),
    Flag.withDefault(0)
  ),
  release: Flag.Boolean("release").pipe(
    Flag.withDescription(
      "Add buttons that release a lock or cancel a shared job. The address of the page then contains a token"
    ),
    Flag.withDefault(false)
  )
}

const subjectOf = ({ kinds: chosen = kinds, startsWith = "" }: ListOptions) =>
  Effect.map(Effect.all([dlock, whereLooked]), ([{ url }, place]): Subject => {
    const keys = startsWith === "" ? "All keys" : `Keys that start with ${quote(startsWith)}`
    const ofKind = kinds.every((kind) => chosen.includes(kind)) ? "" : ` of the kind ${chosen.join(" or ")}`
    return { scope: `${keys}${ofKind} ${place}`, server: serverOf(Redacted.value(url)) }
  })

export const board = Command.make("board", input, ({ port, release, ...options }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const subject = yield* subjectOf(options)
    const describeEmpty = describeEmptyList(options, true)
    const context = yield* Effect.context<Dlock | Effect.Services<typeof describeEmpty>>()
    const poller = new Poller(options, Effect.provide(describeEmpty, context))
    const { client } = yield* RedisLayer.Redis
    client.on("close", poller.onDisconnect)
    // Fails if Redis is unreachable at the start.
    yield* poller.cronJobs.search
    yield* poller.poll
    const token = release ? randomBytes(16).toString("base64url") : undefined
    const handle = (request: Request) => Effect.provide(handleRequest(token, subject, poller, request), context)
    const url = `http://127.0.0.1:${yield* serve({ port, handle })}/${token === undefined ? "" : `#${token}`}`
    yield* Console.log(json ? toJson({ url }) : `The board is at ${url} until you press Ctrl-C.`)
    return yield* poller.run
  }).pipe(Effect.scoped, Effect.provide(connected()))).pipe(
    Command.withDescription(
      "Serve a live page on 127.0.0.1 that shows holders, waiters, lost locks and cron jobs."
    ),
    Command.withShortDescription("Watch the keys in a browser"),
    Command.withExamples([
      { command: "dlock board", description: "Read-only" },
      {
        command: "dlock board orders/ --release",
        description: "Keys that start with orders/, with a button to release them"
      }
    ])
  )
