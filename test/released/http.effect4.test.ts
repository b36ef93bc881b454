/** Responses that cannot be stored have had a cache generation since 4.13. Both releases must read each other's. */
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
import { indexOf } from "./releases.js"

const { Dlock }: typeof Present = await import(indexOf("4.12.0").href)
const HttpFanout: typeof PresentHttp = await import(new URL("HttpFanout.js", indexOf("4.12.0")).href)
const libraries = { "4.12": { Dlock, HttpFanout }, "this release": { Dlock: Present.Dlock, HttpFanout: PresentHttp } }

for (const [leader, follower] of [["4.12", "this release"], ["this release", "4.12"]] as const) {
  for (const [status, headers] of [[200, {}], [200, { authorization: "a" }], [403, {}], [304, {}]] as const) {
    it.live(`With \`keep\`, ${follower} shares a ${status} that ${leader} requests with ${JSON.stringify(headers)}`, () =>
      Effect.gen(function*() {
        const [prefix, ids]: [string, Array<string>] = [randomUUID(), []]
        const upstream = yield* listen((_, response) => response.writeHead(status).end())
        const ask = ({ Dlock, HttpFanout }: typeof libraries[typeof leader]) =>
          Effect.gen(function*() {
            const context = yield* Layer.build(Dlock.layerRedis({ url: redisUrl(), prefix }))
            const dlock = watch(yield* Effect.provide(Dlock.Dlock, context), { ids })
            const client = yield* Effect.flatMap(bare, HttpFanout.client({ keep: "1 minute" })).pipe(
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
