/** Connections that a proxy or the server closes while they are idle, on each driver. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Redis } from "ioredis"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { clientOf, proxyTo, redis, test } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { drivers } from "./drivers.js"

const lentIoredis = {
  name: "a caller's ioredis",
  connect: (url: string) =>
    Effect.gen(function*() {
      const client = yield* Effect.acquireRelease(
        Effect.sync(() => new Redis(url).on("error", () => {})),
        (client) => Effect.sync(() => client.disconnect())
      )
      const connections = Layer.provideMerge(PubSubLayer.layer, RedisLayer.layerClient(client))
      return Context.get(yield* Layer.build(Layer.provide(Dlock.layer, connections)), Dlock.Dlock)
    })
}

/** Effect's service hides its connections from the library, and logs each of their errors itself. */
const withKnownConnections = [...drivers.filter(({ name }) => name !== "Effect's service"), lentIoredis]

describe.each(withKnownConnections)("$name", ({ connect }) => {
  test("Nothing is logged when idle connections are closed, until a reconnect fails", () => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      const server = yield* redis
      const [proxy, admin] = [yield* proxyTo(server), yield* clientOf(server.url)]
      const dlock = yield* connect(proxy.url)
      const works = Effect.andThen(
        Effect.repeat(Effect.delay(dlock.health, 10), { until: ({ isSubscribed }) => isSubscribed }),
        dlock.withLock(Effect.void, "k")
      )
      const byProxy = async () => proxy.killAll({ fin: true })
      const byServer = () => admin.call("CLIENT", "KILL", "USER", "default")
      yield* works
      for (const close of [byProxy, byServer, byProxy]) {
        const before = proxy.totalConnections()
        yield* Effect.promise(close)
        yield* until(() => proxy.totalConnections() >= before + 2)
        yield* until(() => admin.pubsub("CHANNELS"), (channels) => channels.length === 1)
        yield* works
      }
      assert.deepStrictEqual(lines, [])
      yield* Effect.promise(() => server.kill())
      yield* until(() => lines.some((line) => line.startsWith("Lost the connection to Redis")))
    }).pipe(TestEdition.loggedTo(({ message }) => lines.push(String(message))))
  })
})
