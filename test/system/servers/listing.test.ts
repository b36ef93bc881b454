/** Listings of a database that is full of other keys. Each step of a scan costs a round trip. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { slotOf } from "../../../src/internal/redis/driver/slots.js"
import { redis, serveCold, test } from "../../support/faults.js"
import { ask, clustered } from "./topologies.js"

/** Each primary of a cluster has one of these hash tags. */
const tags = ["a", "b", "c"].sort((one, other) => slotOf(one) - slotOf(other))

const topologies = {
  "one server": Effect.map(redis, (server) => ({ servers: [server], options: {} })),
  "a cluster": Effect.map(clustered(), ({ primaries }) => ({
    servers: primaries,
    options: { cluster: { nodes: [{ host: "127.0.0.1", port: primaries[0]!.port }] } }
  })),
  "a quorum": Effect.map(Effect.all([redis, redis, redis]), (servers) => ({
    servers,
    options: { quorum: servers.map(({ url }) => url), ttl: 3_000 }
  }))
}

for (const [name, topology] of Object.entries(topologies)) {
  test(`On ${name}, \`list\` finds each lock among 10,000 other keys a server, in a few steps`, () =>
    Effect.gen(function*() {
      const { options, servers } = yield* topology
      const { dlock } = yield* serveCold(servers[0]!.url, options)
      const keys = Array.from({ length: 30 }, (_, i) => `held ${i}`)
      yield* Effect.forEach(keys, (key) => dlock.lock(key))
      for (const [at, server] of servers.entries()) {
        const others = Array.from({ length: 10_000 }, (_, i) => [`{${tags[at]}}${i}`, ""])
        yield* ask(server, (client) => client.mset(others.flat()))
      }
      assert.sameMembers(Array.from(yield* Stream.runCollect(dlock.list()), ({ key }) => key), keys)
      for (const server of servers) {
        const steps = /cmdstat_scan:calls=(\d+)/.exec(yield* ask(server, (client) => client.info("commandstats")))
        assert.oneOf(Number(steps?.[1]), [4, 5])
      }
    }))
}
