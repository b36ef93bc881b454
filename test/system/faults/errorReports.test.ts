/** Errors and logs for an unusable Redis name the call, the address, the reason and the outcome, but no secret. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as net from "node:net"
import type { BackendError } from "../../../src/DlockError.js"
import type { Dlock } from "../../../src/index.js"
import { clientOf, nothingUnhandled, redis, redisWith, serveLogged, test } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { freePort } from "../../support/redisServer.js"
import { until } from "../../support/until.js"

const secret = "s3cret-pass"

/** Returns the error of a service's first call, and everything that its connections have logged by then. */
const firstFailure = (url: string, call = (dlock: Dlock.Service) => Effect.scoped(dlock.once("k"))) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const { dlock, lines } = yield* serveLogged(url)
    const error = yield* Effect.flip(call(dlock))
    assert.strictEqual(error._tag, "BackendError")
    assert(error._tag === "BackendError")
    assert.strictEqual(error.outcome, "NotApplied")
    const said = [error.message, String(error.cause), ...lines.map(({ text }) => text)].join("\n")
    assert.notInclude(said, secret)
    assert.notInclude(said, "Lost the connection")
    assert.notMatch(said, /\.\./)
    return { error, said, log: lines.map(({ text }) => text).join("\n") }
  })

const told = (error: BackendError, reason: BackendError["reason"], ...words: ReadonlyArray<string | RegExp>) => {
  assert.strictEqual(error.reason, reason, error.message)
  assert.match(error.message, /^once failed: .*\. Nothing was changed\.$/s)
  for (const word of words) assert.match(error.message, new RegExp(word))
}

const addressOf = ({ port }: Pick<RedisServer, "port">) => `127.0.0.1:${port}`

describe.concurrent("the error of the first call", () => {
  test("The error and the log name the address and ECONNREFUSED when Redis is not running", () =>
    Effect.gen(function*() {
      const port = yield* Effect.promise(freePort)
      const { error, log } = yield* firstFailure(`redis://:${secret}@127.0.0.1:${port}`)
      told(error, "Unreachable", `cannot connect to Redis at ${addressOf({ port })}: connect ECONNREFUSED`)
      assert.include(log, `Cannot connect to Redis at ${addressOf({ port })}: connect ECONNREFUSED`)
    }))

  test("The error mentions TLS when a rediss: url points to a port without TLS", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const { error } = yield* firstFailure(`rediss://:${secret}@${addressOf(server)}`)
      told(error, "Unreachable", `cannot connect to Redis at ${addressOf(server)}`, /TLS \(rediss:/)
    }))

  test("G55: The error says whether the password is missing or wrong", () =>
    Effect.gen(function*() {
      const server = yield* redisWith({ args: ["--requirepass", "right"] })
      const none = yield* firstFailure(`redis://${addressOf(server)}`)
      told(none.error, "Refused", addressOf(server), "NOAUTH", "redis://user:password@host")
      const wrong = yield* firstFailure(`redis://:${secret}@${addressOf(server)}`)
      told(wrong.error, "Refused", addressOf(server), "WRONGPASS", "the password is wrong")
      assert.include(wrong.log, "Cannot connect to Redis at")
      const withoutColon = yield* firstFailure(`redis://${secret}@${addressOf(server)}`)
      told(withoutColon.error, "Refused", "WRONGPASS", "needs a colon before it")
    }))

  test("The error says that Redis has reached its maximum number of clients", () =>
    Effect.gen(function*() {
      const server = yield* redisWith({ args: ["--maxclients", "1"] })
      const other = yield* Effect.acquireRelease(
        Effect.sync(() => net.connect(server.port, "127.0.0.1")),
        (socket) => Effect.sync(() => socket.destroy())
      )
      other.on("error", () => {})
      yield* Effect.promise(() => new Promise((resolve) => other.write("PING\r\n", () => other.once("data", resolve))))
      const { error } = yield* firstFailure(`redis://${addressOf(server)}`)
      assert.include(["Unreachable", "RefusedForNow"], error.reason)
      told(error, error.reason, addressOf(server), /maxclients|max number of clients/)
    }))

  test("The error says that Redis is not ready when it is frozen or loading its data", () =>
    Effect.gen(function*() {
      const server = yield* redis
      server.freeze()
      const frozen = yield* firstFailure(server.url)
      told(frozen.error, "Unreachable", `${addressOf(server)} accepts connections but was not ready`)
      server.thaw()
      const slow = yield* redisWith({
        args: ["--key-load-delay", "2000", "--loading-process-events-interval-bytes", "1024"]
      })
      const admin = yield* clientOf(slow.url)
      yield* Effect.promise(() => admin.eval("for i = 1, 1500 do redis.call('SET', i, i) end", 0))
      const restarted = yield* Effect.forkChild(Effect.promise(() => slow.restart({ keepData: true })))
      yield* until(() =>
        new Promise<boolean>((resolve) => {
          const socket = net.connect(slow.port, "127.0.0.1", () => socket.write("GET k\r\n"))
          socket.on("error", () => resolve(false)).on("close", () => resolve(false))
          socket.on("data", (data) => {
            resolve(String(data).startsWith("-LOADING"))
            socket.destroy()
          })
        })
      )
      const loading = yield* firstFailure(slow.url)
      told(loading.error, "Unreachable", addressOf(slow), "is loading its data")
      yield* Fiber.join(restarted)
    }))

  test("G55: The error names the operation that failed, for every kind of call", () =>
    Effect.gen(function*() {
      const port = yield* Effect.promise(freePort)
      const calls: Record<string, (dlock: Dlock.Service) => Effect.Effect<unknown, any>> = {
        once: (dlock) => Effect.scoped(dlock.once("k")),
        lock: (dlock) => Effect.scoped(dlock.lock("k")),
        withLock: (dlock) => dlock.withLock(Effect.void, "k"),
        multi: (dlock) => Effect.scoped(dlock.multi(["k", "l"])),
        withMulti: (dlock) => dlock.withMulti(Effect.void, ["k", "l"]),
        "semaphore.take": (dlock) => Effect.scoped(Effect.flatMap(dlock.semaphore("k"), (one) => one.take())),
        "semaphore.withPermits": (dlock) =>
          Effect.flatMap(dlock.semaphore("k"), (one) => one.withPermits(1)(Effect.void)),
        "semaphore.available": (dlock) => Effect.flatMap(dlock.semaphore("k"), (one) => one.available),
        "readWriteLock.read": (dlock) => Effect.scoped(Effect.flatMap(dlock.readWriteLock("k"), (one) => one.read)),
        singleton: (dlock) => dlock.singleton("k", Effect.void, { wait: 50 }),
        fanout: (dlock) => dlock.fanout("k", Effect.void),
        push: (dlock) => Effect.scoped(dlock.push("k", () => Effect.void)),
        inspect: (dlock) => dlock.inspect("k"),
        askRelease: (dlock) => dlock.askRelease("k"),
        forceRelease: (dlock) => dlock.forceRelease("k")
      }
      const { dlock } = yield* serveLogged(`redis://127.0.0.1:${port}`)
      yield* Effect.forEach(Object.entries(calls), ([name, call]) =>
        Effect.map(Effect.flip(call(dlock)), (error) => {
          assert.deepInclude({ ...error }, { _tag: "BackendError", operation: name, outcome: "NotApplied" })
          assert.match(error.message, new RegExp(`^${name} failed: `))
        }), { concurrency: "unbounded" })
    }))
})

test("The error names the failed operation after Redis dies, also on a handle and inside `withLock`", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    const { dlock } = yield* serveLogged(server.url, { ttl: 60_000 })
    const [lock, write] = [yield* dlock.once("k"), yield* Effect.flatMap(dlock.readWriteLock("k"), (one) => one.write)]
    const body = Effect.andThen(Effect.promise(() => server.kill()), Effect.scoped(dlock.once("l")))
    const inBody = yield* Effect.flip(dlock.withLock(body, "m"))
    const failed = [inBody, ...yield* Effect.all([lock.extend(), lock.release, write.downgrade].map(Effect.flip))]
    assert.deepStrictEqual(
      failed.map((error) => error._tag === "BackendError" ? error.operation : error._tag),
      ["once", "extend", "release", "downgrade"]
    )
    assert.match(failed.map((error) => error.message).join("\n"), /cannot connect to Redis at 127.0.0.1/)
  }))

test("Nothing is logged when Redis closes idle connections, until a reconnect fails", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redisWith({ args: ["--timeout", "1"] })
    const { commands, dlock, lines } = yield* serveLogged(server.url)
    yield* dlock.withLock(Effect.void, "k")
    let closed = 0
    commands.on("close", () => closed++)
    yield* until(() => closed >= 2)
    yield* dlock.withLock(Effect.void, "k")
    assert.deepStrictEqual(lines, [])
    yield* Effect.promise(() => server.kill())
    yield* until(() => lines.some(({ text }) => text.includes("Lost the connection to Redis")))
  }))
