/** G113: the errors and log lines of connections name the cause, and blame nobody innocent. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { once } from "node:events"
import * as net from "node:net"
import type { Logged } from "../../support/faults.js"
import { proxyTo, redis, redisWith, serve, serveCold, serveLogged, test } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { freePort } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { runCli } from "../cli/support.js"
import { ask, follow, oneEndpoint, watched } from "./topologies.js"

const failureAt = (url: string) =>
  Effect.flatMap(serveCold(url), ({ dlock }) => Effect.flip(dlock.withLock(Effect.void, "k")))

const cliAt = (url: string) => Effect.promise(async () => (await runCli(url, ["inspect", "k"])).stderr)

describe("one address", () => {
  /** Sends each new connection to the next of the servers. */
  const balancer = (...servers: ReadonlyArray<RedisServer>) =>
    Effect.gen(function*() {
      let count = 0
      const listener = net.createServer((client) => {
        const server = net.connect(servers[count++ % servers.length]!.port, "127.0.0.1")
        client.on("error", () => {}).on("close", () => server.destroy()).pipe(server)
        server.on("error", () => {}).on("close", () => client.destroy()).pipe(client)
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => listener.close()))
      yield* Effect.promise(() => once(listener.listen(0, "127.0.0.1"), "listening"))
      return `redis://127.0.0.1:${(listener.address() as net.AddressInfo).port}`
    })

  const count = (lines: ReadonlyArray<Logged>, words: string) => lines.filter(({ text }) => text.includes(words)).length

  /** A lost test message logs the split first, and then that it cannot subscribe. */
  const splitsAfter = (lines: ReadonlyArray<Logged>, lostMessages: number) =>
    Effect.map(
      until(() => count(lines, "do not reach the subscriber") >= lostMessages),
      () => count(lines, "leads to two unrelated primaries")
    )

  test("G113: If it leads to two servers, the log says so once, and calls succeed", () =>
    Effect.gen(function*() {
      const [first, second] = [yield* redis, yield* redis]
      const { dlock, lines } = yield* serveLogged(yield* balancer(first, second, second, second, second))
      assert.strictEqual(yield* splitsAfter(lines, 1), 1)
      assert.strictEqual(count(lines, "two processes can hold one lock"), 1)
      const testMessages = (server: RedisServer) =>
        ask(server, async (client) => Number(/cmdstat_eval:calls=(\d+)/.exec(await client.info("commandstats"))?.[1]))
      yield* dlock.withLock(Effect.void, "k")
      yield* until(() => Effect.runPromise(testMessages(first)), (sent) => sent >= 3)
      assert.strictEqual(yield* splitsAfter(lines, 1), 1)
    }))

  test("G113: The log does not say so if pub/sub has its own address", () =>
    Effect.gen(function*() {
      const { lines } = yield* serveLogged((yield* redis).url, { messagesUrl: (yield* redis).url })
      assert.strictEqual(yield* splitsAfter(lines, 1), 0)
    }))

  test("G113: Nor on the endpoint of a cluster", () =>
    Effect.gen(function*() {
      const [first, second] = yield* Effect.all([oneEndpoint, oneEndpoint], { concurrency: 2 })
      const { lines } = yield* serveLogged(yield* balancer(first, second))
      assert.strictEqual(yield* splitsAfter(lines, 1), 0)
    }))

  test("G113: Nor after a failover to a replica that was added after the process had connected", () =>
    Effect.gen(function*() {
      const [old, next] = [yield* redisWith({ args: ["--repl-diskless-sync-delay", "0"] }), yield* redis]
      const proxy = yield* proxyTo(old)
      const { dlock, lines } = yield* serveLogged(proxy.url)
      yield* until(() => Effect.runPromise(dlock.health), ({ isSubscribed }) => isSubscribed)
      yield* Effect.andThen(follow(next, old), ask(next, (client) => client.replicaof("NO", "ONE")))
      proxy.retarget(next.port)
      // The subscriber stays on the old primary, which is still up.
      yield* ask(old, (client) => client.call("CLIENT", "KILL", "TYPE", "normal"))
      assert.strictEqual(yield* splitsAfter(lines, 1), 0)
    }))

  test("G113: Nor after restarts without data", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const { dlock, lines } = yield* serveLogged(server.url)
      const subscribed = until(
        () => Effect.runPromise(dlock.health).catch(() => undefined),
        (health) => health?.isSubscribed === true
      )
      for (let i = 0; i < 3; i++) yield* Effect.andThen(subscribed, Effect.promise(() => server.restart()))
      yield* subscribed
      assert.strictEqual(count(lines, "unrelated primaries"), 0)
    }))
})

describe("a Redis that does not answer", () => {
  for (const blockMillis of [0, 4_000]) {
    test(`G113: After a block of ${blockMillis} ms, the error ${blockMillis ? "adds" : "has no"} pause`, () =>
      Effect.gen(function*() {
        const proxy = yield* proxyTo(yield* redis)
        const { dlock } = yield* serve(proxy.url, { commandTimeout: 3_000, ttl: "1 minute" })
        // Otherwise the subscriber's test message can time out first, and this call only loses its connection.
        yield* until(() => Effect.runPromise(dlock.health), ({ isSubscribed }) => isSubscribed)
        proxy.stall()
        const call = yield* Effect.forkScoped(Effect.flip(dlock.inspect("k")))
        yield* Effect.sleep(50)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMillis)
        const { message } = yield* Fiber.join(call)
        assert.include(message, "did not answer within `commandTimeout`")
        assert.strictEqual(/This process was paused.* for at least \d+ ms/.test(message), blockMillis > 0, message)
        proxy.heal()
      }))
  }

  for (const kind of ["cluster", "quorum"] as const) {
    test(`G113: The error names a pause while the process connects to a ${kind}`, () =>
      Effect.gen(function*() {
        const proxies = yield* Effect.forEach([redis, redis, redis], Effect.flatMap(proxyTo))
        for (const proxy of proxies) proxy.stall()
        const { port, url } = proxies[0]!
        const where = kind === "cluster"
          ? { cluster: { nodes: [{ host: "127.0.0.1", port }] } }
          : { quorum: proxies.map(({ url }) => url) }
        const { dlock } = yield* serveCold(url, { ...where, commandTimeout: 1_000 })
        const call = yield* Effect.forkScoped(Effect.flip(dlock.withLock(Effect.void, "k")))
        yield* Effect.sleep(50)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_000)
        assert.match((yield* Fiber.join(call)).message, /This process was paused.* for at least \d+ ms/)
      }))
  }

  for (const [fault, isOwn] of [["stall", true], ["killAll", false]] as const) {
    test(`G113: After \`${fault}\`, the log ${isOwn ? "says" : "does not say"} that no reply was read`, () =>
      Effect.gen(function*() {
        const proxy = yield* proxyTo(yield* redis)
        const { dlock, lines } = yield* serveLogged(proxy.url)
        yield* Effect.retry(dlock.health, { times: 10 })
        proxy[fault]()
        yield* Effect.exit(dlock.inspect("k"))
        const lost = () => lines.find(({ text }) => text.includes("Lost the connection"))?.text
        yield* until(lost)
        assert.strictEqual(lost()!.includes("no reply was read within `commandTimeout`"), isOwn, lost())
        assert.notInclude(lost()!, "it was closed")
      }))
  }
})

describe("a wrong address", () => {
  test("G113: A sentinel's port is named as that, also by `health`, and `dlock` does not blame the password", () =>
    Effect.gen(function*() {
      const { url } = (yield* watched({ replicas: 0, sentinels: 1 })).sentinels[0]!
      const unhealthy = yield* Effect.flatMap(serveCold(url), ({ dlock }) => Effect.flip(dlock.health))
      for (const text of [(yield* failureAt(url)).message, unhealthy.message, yield* cliAt(url)]) {
        assert.include(text, "The server is a sentinel. Use a url like redis+sentinel://host:port/name")
        assert.notInclude(text, "password")
      }
    }))

  test("G113: A Redis without scripts is not taken for a sentinel, nor for a wrong password", () =>
    Effect.gen(function*() {
      const { url } = yield* redisWith({ args: ["--rename-command", "EVALSHA", "", "--rename-command", "EVAL", ""] })
      for (const text of [(yield* failureAt(url)).message, yield* cliAt(url)]) {
        assert.include(text, "unknown command")
        assert.notMatch(text, /sentinel|password/)
      }
    }))

  test("G113: TLS is suspected on a port without it, but not on one where nothing listens", () =>
    Effect.gen(function*() {
      const ports = [(yield* redis).port, yield* Effect.promise(freePort)]
      const errors = yield* Effect.forEach(ports, (port) => failureAt(`rediss://127.0.0.1:${port}`), { concurrency: 2 })
      assert.deepStrictEqual(errors.map(({ message }) => message.includes("Check that the port supports it")), [
        true,
        false
      ])
    }))
})
