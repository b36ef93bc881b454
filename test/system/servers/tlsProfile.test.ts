/** The named sets of TLS options of ioredis. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { proxyTo, redis, serveCold, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

test("The connections to a cluster keep the certificates of `tls.profile` when they connect again", () =>
  Effect.gen(function*() {
    const proxy = yield* proxyTo(yield* redis)
    proxy.refuse()
    const tls = { profile: "RedisCloudFixed", servername: "redis.test" } as const
    const cluster = { nodes: [{ host: "127.0.0.1", port: proxy.port }], tls }
    const { commands, messages } = yield* serveCold("", { cluster })
    for (const client of [commands, messages]) {
      const { stream } = client
      yield* until(() => client.stream !== stream && client.status === "reconnecting")
      assert.nestedInclude(client.options, { "tls.servername": "redis.test" })
      assert.match(JSON.stringify(client.options.tls), /"ca":"-+BEGIN CERTIFICATE/)
    }
  }))
