/** The options of ioredis that are functions: what happens to other values, and how the library calls them. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Redis } from "ioredis"
import { once } from "node:events"
import type { AddressInfo } from "node:net"
import { createServer } from "node:net"
import { RedisLayer } from "../../../../src/index.js"
import { destinationOf } from "../../../../src/internal/redis/address/address.js"
import type { ClientOptions } from "../../../../src/internal/redis/driver/clients.js"
import { SentinelWatch } from "../../../../src/internal/redis/sentinel/sentinelWatch.js"
import { redisUrl } from "../../../support/needs.js"

const names = ["retryStrategy", "reconnectOnError", "sentinelReconnectStrategy"] as const

const clientWith = (options: RedisLayer.Options) =>
  Effect.map(
    Layer.build(RedisLayer.layer({ url: redisUrl(), ...options })),
    (context) => Context.get(context, RedisLayer.Redis).client
  )

for (const name of names) {
  it(`A \`${name}\` that is not a function is refused`, () => {
    for (const value of ["null", 1_000, true, { retries: 3 }]) {
      assert.throws(() => destinationOf(undefined, { [name]: value }), TypeError, name)
    }
  })

  it(`A \`${name}\` that is a function or turned off stays, without a warning`, () => {
    for (const value of [() => 1, null, false, 0, ""]) {
      const { options, warnings } = destinationOf(undefined, { [name]: value })
      assert.strictEqual<unknown>(options[name], value)
      assert.isEmpty(warnings)
    }
  })
}

/** A strategy that gives up, and tells what its `this` was. */
const spy = () => {
  let strategy = (): null => null
  const receiver = new Promise<ClientOptions | undefined>((resolve) => {
    strategy = function(this: ClientOptions | undefined) {
      resolve(this)
      return null
    }
  })
  return { receiver, strategy }
}

it.live("`retryStrategy` is called as a method of the client's options, as in ioredis", () =>
  Effect.gen(function*() {
    const { receiver, strategy } = spy()
    const client = yield* TestEdition.silent(clientWith({ retryStrategy: strategy }))
    yield* Effect.promise(() => client.ping())
    client.disconnect(true)
    assert.strictEqual(yield* Effect.promise(() => receiver), client.options)
  }))

it("`sentinelReconnectStrategy` is called as a method of the options for that sentinel, as in ioredis", async (test) => {
  const { receiver, strategy } = spy()
  const sentinel = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1")
  test.onTestFinished(() => void sentinel.close())
  await once(sentinel, "listening")
  // SAFETY: the server listens on a port.
  const address = { host: "127.0.0.1", port: (sentinel.address() as AddressInfo).port }
  const watch = new SentinelWatch(address, {
    name: "sentinel",
    template: () => new Redis({ ...address, lazyConnect: true, sentinelReconnectStrategy: strategy }),
    start: Effect.runFork,
    onEvent: () => {},
    onPeers: () => {},
    onRefusal: () => {}
  })
  test.onTestFinished(() => watch.close())
  assert.include(await receiver, address)
})
