/** The previous release and this one share a request that is under way, whether or not its response can be stored. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import * as PresentHttp from "../../src/HttpFanout.js"
import * as Present from "../../src/index.js"
import { watch } from "../api/http/processes.js"
import { bare, listen } from "../api/http/upstream.js"
import { redisUrl } from "../support/needs.js"
import { untilFollowers } from "../support/processes.js"
import { until } from "../support/until.js"
import { previousFolder, previousIndex } from "./previous.js"

const { Dlock }: typeof Present = await import(previousIndex().href)
const HttpFanout: typeof PresentHttp = await import(new URL("HttpFanout.js", previousFolder()).href)
const libraries = {
  "the previous release": { Dlock, HttpFanout },
  "this release": { Dlock: Present.Dlock, HttpFanout: PresentHttp }
}

const [previous, present] = ["the previous release", "this release"] as const

/** Without `keep`, a response lacks the field `stored`. */
const cases = [
  [200, {}, {}],
  [200, {}, { keep: "1 minute" }],
  [200, { authorization: "a" }, { keep: "1 minute" }],
  [403, {}, { keep: "1 minute" }],
  [304, {}, { keep: "1 minute" }]
] as const

for (const [leader, follower] of [[previous, present], [present, previous]] as const) {
  for (const [status, headers, options] of cases) {
    it.live(`With ${JSON.stringify(options)}, ${follower} shares a ${status} that ${leader} requests with ${JSON.stringify(headers)}`, () =>
      Effect.gen(function*() {
        const [prefix, ids]: [string, Array<string>] = [randomUUID(), []]
        const upstream = yield* listen((_, response) => response.writeHead(status).end())
        const ask = ({ Dlock, HttpFanout }: typeof libraries[typeof leader]) =>
          Effect.gen(function*() {
            const context = yield* Layer.build(Dlock.layerRedis({ url: redisUrl(), prefix }))
            const dlock = watch(yield* Effect.provide(Dlock.Dlock, context), { ids })
            const client = yield* Effect.flatMap(bare, HttpFanout.client(options)).pipe(
              Effect.provideService(Dlock.Dlock, dlock)
            )
            return { dlock, response: yield* Effect.forkScoped(client.get(upstream.url, { headers })) }
          })
        yield* ask(libraries[leader])
        yield* until(() => upstream.requests.length === 1)
        const { dlock, response } = yield* ask(libraries[follower])
        yield* Effect.andThen(untilFollowers(dlock, ids.find((id) => id.includes(" GET "))!, 1), upstream.open)
        assert.strictEqual((yield* Fiber.join(response)).status, status)
        assert.lengthOf(upstream.requests, 1)
      }))
  }
}
