/** R42: processes cannot note the age of a server, because the key is taken or forbidden, or it has no `run_id`. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { Redis as Client } from "ioredis"
import { Dlock } from "../../../src/index.js"
import { commandProxy } from "../../support/commandProxy.js"
import { redis, serve, serveCold, serveLogged, test, untilWaiting } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { ask, clustered } from "./topologies.js"

const note = "dlock:server"
const options = { ttl: 1_500, graceAfterRestart: 1_500, commandTimeout: 3_000 }

const foreign: Readonly<Record<string, (client: Client, key: string) => Promise<unknown>>> = {
  "a string": (client, key) => client.set(key, "web-1"),
  "a list": (client, key) => client.rpush(key, "web-1"),
  "a hash with a field `age`": (client, key) => client.hset(key, "age", "42", "name", "web-1"),
  "a hash with other fields": (client, key) => client.hset(key, "name", "web-1")
}

const dump = (client: Client) => client.dumpBuffer(note)

/** Calls that wait and calls that do not are refused alike. */
const assertRefused = (dlock: Dlock.Service, words: string) =>
  Effect.forEach(
    [dlock.lock("a"), dlock.once("b"), dlock.singleton("c", Effect.void, { wait: 0 })],
    (call: Effect.Effect<unknown, Error, Scope.Scope>) =>
      Effect.map(Effect.flip(Effect.timeout(Effect.scoped(call), "20 seconds")), (error) => {
        assert(error instanceof Dlock.BackendError, String(error))
        assert.strictEqual(error.reason, "Refused")
        assert.include(error.message, words)
      })
  )

describe.concurrent("foreign data at the key of the note", () => {
  for (const [what, write] of Object.entries(foreign)) {
    test(`R42: Calls are refused while ${what} is at the key of the note, which stays intact`, () =>
      Effect.gen(function*() {
        const server = yield* redis
        yield* ask(server, (client) => write(client, note))
        const before = yield* ask(server, dump)
        const { dlock } = yield* serveCold(server.url, options)
        yield* assertRefused(dlock, `"${note}"`)
        yield* until(() => Effect.runPromise(dlock.inspect("a")), ({ waiting }) => waiting === 0)
        assert.deepStrictEqual(yield* ask(server, dump), before)
        yield* ask(server, (client) => client.del(note))
        yield* until(() => Effect.runPromise(ask(server, (client) => client.exists(note))))
        yield* dlock.lock("a")
      }))
  }

  test("R42: A waiter is refused when foreign data replaces the note during a grace", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const { dlock } = yield* serve(server.url, { ...options, graceAfterRestart: 10_000 })
      const waiter = yield* Effect.forkChild(Effect.flip(dlock.lock("a")))
      yield* untilWaiting(dlock, "a", 1)
      yield* ask(server, (client) => client.set(note, "web-1"))
      assert.include((yield* Fiber.join(waiter)).message, `"${note}"`)
    }))

  test("R42: Calls are refused if the ACL forbids the key of the note", () =>
    Effect.gen(function*() {
      const server = yield* redis
      yield* ask(server, (client) => client.call("ACL", "SETUSER", "default", "resetkeys", "~dlock:lock:*"))
      yield* assertRefused((yield* serveCold(server.url, options)).dlock, `"${note}": NOPERM`)
    }))

  test("R42: A quorum works and warns while one server has foreign data there, and is refused when two have", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.all([redis, redis, redis])
      const quorum = servers.map(({ url }) => url)
      yield* ask(servers[0], (client) => client.set(note, "web-1"))
      const { dlock, lines } = yield* serveLogged(servers[0].url, { ...options, quorum })
      yield* Effect.forEach(["a", "b", "c"], (key) => dlock.withLock(Effect.void, key))
      yield* until(() => lines.some(({ text }) => text.includes(`"${note}"`)))
      yield* ask(servers[1], (client) => client.hset(note, "age", "42"))
      yield* assertRefused((yield* serve(servers[0].url, { ...options, quorum })).dlock, `"${note}"`)
      assert.strictEqual(yield* ask(servers[0], (client) => client.get(note)), "web-1")
      assert.strictEqual(yield* ask(servers[1], (client) => client.hget(note, "age")), "42")
    }))

  test("R42: Calls on a cluster are refused with the key of their server's note", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
      const notes = (client: Client) => client.keys(`${note}:*`)
      const first = yield* serveCold("", { ...options, cluster })
      for (const server of primaries) {
        yield* until(() => Effect.runPromise(ask(server, notes)), ({ length }) => length > 0)
      }
      yield* first.close
      for (const server of primaries) {
        yield* ask(server, async (client) => client.set((await notes(client))[0]!, "web-1"))
      }
      for (const isLent of [false, true]) {
        yield* assertRefused((yield* serveCold("", { ...options, cluster, isLent })).dlock, `"${note}:{`)
      }
    }))
})

describe.concurrent("a server without `run_id`", () => {
  /** Scripts look for a field that `INFO` does not have. */
  const unidentified = Effect.flatMap(
    redis,
    (server) => commandProxy(server, (command) => command.map((arg) => arg.replaceAll("run_id:", "absent_id:")))
  )
  const cause = "its `INFO` has no `run_id`. Use a server that reports one"

  test("R42: Calls with `graceAfterRestart` are refused with the cause and a remedy, and work without it", () =>
    Effect.gen(function*() {
      const { url } = yield* unidentified
      yield* assertRefused((yield* serveCold(url, options)).dlock, cause)
      yield* (yield* serveCold(url, { commandTimeout: options.commandTimeout })).dlock.once("d")
    }))

  test("R42: A quorum of such servers is refused alike, although the option is not set", () =>
    Effect.gen(function*() {
      const quorum = (yield* Effect.all([unidentified, unidentified, unidentified])).map(({ url }) => url)
      yield* assertRefused((yield* serve(quorum[0]!, { quorum, commandTimeout: options.commandTimeout })).dlock, cause)
    }))
})
