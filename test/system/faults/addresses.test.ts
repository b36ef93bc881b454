/** What reaches the network for an address, and what the error says if no Redis is there. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as net from "node:net"
import * as path from "node:path"
import * as tls from "node:tls"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { explain } from "../../../src/internal/redis/connection/errorText.js"
import { redis, redisWith, serveLogged, test } from "../../support/faults.js"
import { needsLinux } from "../../support/needs.js"
import { freePort } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { folder } from "../servers/topologies.js"

const listening = (server: net.Server) =>
  Effect.acquireRelease(
    Effect.promise(() =>
      new Promise<number>((resolve) =>
        server.listen(0, "127.0.0.1", () => resolve((server.address() as net.AddressInfo).port))
      )
    ),
    () => Effect.sync(() => server.close())
  )

test("A Unix socket, a user with the password as an option, and options in the query all connect", () =>
  Effect.gen(function*() {
    const socket = path.join(yield* folder, "redis.sock")
    const { port } = yield* redisWith({
      args: ["--unixsocket", socket, "--user", "app", "on", ">pass", "~*", "&*", "+@all"]
    })
    const who = Effect.gen(function*() {
      yield* Dlock.withLock(Effect.void, "k")
      const { client } = yield* RedisLayer.Redis
      return String(yield* Effect.promise(() => client.call("CLIENT", "INFO")))
    })
    for (const place of [`unix://app@${socket}`, `valkey://app@127.0.0.1:${port}`]) {
      const url = `${place}?database=5&connectTimeout=3000&tls=false`
      const connections = Layer.provideMerge(PubSubLayer.layer, RedisLayer.layer({ url, password: "pass" }))
      assert.match(yield* Effect.provide(who, Layer.provideMerge(Dlock.layer, connections)), / db=5 .* user=app\b/)
    }
  }))

test("A URL with the options of other clients takes a lock, and the service logs one warning", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const query = "ssl_cert_reqs=none&socket_timeout=5&abortConnect=False&protocol=resp3&keepAlive=true&database=3"
    const { dlock, lines } = yield* serveLogged(`${url}/0?${query}`)
    yield* dlock.once("k")
    assert.lengthOf((yield* (yield* serveLogged(url)).dlock.inspect("k")).holders, 1)
    assert.lengthOf(lines, 1)
    assert.match(lines[0]!.level, /^warn/i)
    assert.match(lines[0]!.text, /`ssl_cert_reqs`, `socket_timeout`, .* `database`.*"package":"effect-dlock"/)
  }))

test("Every TLS connection to a server or a cluster sends the name of its host", () =>
  Effect.gen(function*() {
    for (const scheme of ["rediss", "rediss+cluster"]) {
      const names: Array<string> = []
      const server = tls.createServer({
        SNICallback: (name, done) => {
          names.push(name)
          done(new Error("no certificate"))
        }
      })
      let failed = 0
      server.on("tlsClientError", () => failed++)
      const url = `${scheme}://localhost:${yield* listening(server)}?family=4`
      const connections = Layer.provide(PubSubLayer.layer, RedisLayer.layer({ url }))
      yield* Effect.scoped(Effect.andThen(TestEdition.silent(Layer.build(connections)), until(() => failed >= 4)))
      assert.isAtLeast(names.length, failed)
      assert.deepStrictEqual([...new Set(names)], ["localhost"])
    }
  }))

test("The reason names each address of a host that has several", (context) =>
  Effect.gen(function*() {
    needsLinux(context, "a second loopback address")
    const port = yield* Effect.promise(freePort)
    const addresses = ["127.0.0.1", "127.0.0.2"].map((address) => ({ address, family: 4 }))
    const lookup: net.LookupFunction = (_host, _options, done) => done(null, addresses)
    const error = yield* Effect.promise(() =>
      new Promise((resolve) =>
        net.connect({ host: "two.test", port, lookup, autoSelectFamily: true }).on("error", resolve)
      )
    )
    assert.strictEqual(
      explain(error),
      addresses.map(({ address }) => `connect ECONNREFUSED ${address}:${port}`).join(", ")
    )
  }))

test("The error names a proxy as the first possible cause when a new connection is closed", () =>
  Effect.gen(function*() {
    const port = yield* listening(net.createServer((socket) => socket.on("error", () => {}).resume().end()))
    const { dlock } = yield* serveLogged(`redis://127.0.0.1:${port}`)
    const { message } = yield* Effect.flip(dlock.inspect("k"))
    assert.match(message, /closed before it was ready.*Possible causes: a proxy/)
    assert.notInclude(message, "maxclients")
  }))
