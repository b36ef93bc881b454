/** Without any option, a server that has replaced another grants nothing new for one `ttl` (R42, restart grace). */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Dlock } from "../../../src/index.js"
import type { Logged, ServiceOptions } from "../../support/faults.js"
import { clientOf, proxyTo, redis, redisWith, serve, serveCold, serveLogged, test } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { assertNoGrace, assertNoSecondHolder, key, longGrace, onceUp, options, use } from "./secondHolder.js"

/** A process that has taken a lock, and is connected again after a restart that has kept the data. */
const restarted = (options: ServiceOptions) =>
  Effect.gen(function*() {
    const server = yield* redis
    const service = yield* serveLogged(server.url, options)
    yield* use(service.dlock)
    yield* Effect.promise(() => server.restart({ keepData: true }))
    yield* until(() => Effect.runPromise(service.dlock.health))
    return { ...service, server }
  })

const aboutRestart = (lines: ReadonlyArray<Logged>) => lines.filter(({ text }) => text.includes("restarted"))

describe.concurrent("a server that has lost a grant", () => {
  test("G117, R42: A lock gets no second holder after a crash", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const [a, b] = [yield* serve(proxy.url, options), yield* serve(server.url, options)]
      yield* use(b.dlock)
      yield* assertNoSecondHolder(
        a.dlock,
        Effect.promise(async () => {
          proxy.stall()
          await server.restart()
          return b.dlock
        })
      )
    }))

  test("G117, R42: A process that starts on an old snapshot becomes no second holder", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const { dlock } = yield* serve(proxy.url, options)
      yield* use(dlock)
      const admin = yield* clientOf(server.url)
      yield* Effect.promise(() => admin.save())
      yield* assertNoSecondHolder(
        dlock,
        Effect.gen(function*() {
          proxy.stall()
          yield* Effect.promise(() => server.kill())
          const { url } = yield* redisWith({ dir: server.dir, port: server.port })
          return (yield* serveCold(url, options)).dlock
        })
      )
    }))

  test("G117, R42: A lock gets no second holder if the contender has a shorter `ttl` than the holder", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const [a, b] = [yield* serve(proxy.url, options), yield* serve(server.url, { ...options, ttl: 1_000 })]
      for (const { dlock } of [a, b]) yield* use(dlock)
      yield* assertNoSecondHolder(
        a.dlock,
        Effect.promise(async () => {
          proxy.stall()
          await server.restart()
          return b.dlock
        })
      )
    }))

  test("G117, R42: A lock gets no second holder if the address moves to a server that is in use", () =>
    Effect.gen(function*() {
      const [former, next] = [yield* redis, yield* redis]
      const endpoint = yield* proxyTo(former)
      const [a, b] = [yield* serve(former.url, options), yield* serve(endpoint.url, options)]
      for (const { dlock } of [b, yield* serve(next.url, options)]) yield* use(dlock)
      yield* assertNoSecondHolder(
        a.dlock,
        Effect.promise(async () => {
          endpoint.retarget(next.port)
          await former.kill()
          return b.dlock
        })
      )
    }))
})

describe.concurrent("a server that has replaced none", () => {
  test("G117, R42: Nobody waits at a first start, or with a new prefix after a restart", () =>
    Effect.gen(function*() {
      const server = yield* redis
      yield* assertNoGrace((yield* serveCold(server.url, longGrace)).dlock, "a")
      yield* Effect.promise(() => server.restart({ keepData: true }))
      yield* assertNoGrace((yield* serveCold(server.url, { ...longGrace, prefix: "new" })).dlock, "a")
    }))

  test("G117, R42: Nobody waits after a reconnection, even if the server was flushed meanwhile", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const [proxy, admin] = [yield* proxyTo(server), yield* clientOf(server.url)]
      const { dlock, lines } = yield* serveLogged(proxy.url, longGrace)
      yield* use(dlock)
      for (const meanwhile of ["PING", "FLUSHALL"]) {
        const before = proxy.totalConnections()
        proxy.killAll()
        yield* Effect.promise(() => admin.call(meanwhile))
        yield* until(() => proxy.totalConnections() >= before + 2)
        yield* assertNoGrace(dlock, meanwhile)
      }
      assert.deepStrictEqual(aboutRestart(lines), [])
    }))
})

describe.concurrent("a server that has restarted with its data", () => {
  test("G117, R42: With `graceAfterRestart: 0` nobody waits, and no note is left", () =>
    Effect.gen(function*() {
      const { dlock, lines, server } = yield* restarted({ ...longGrace, graceAfterRestart: 0 })
      yield* assertNoGrace(dlock, "a")
      const admin = yield* clientOf(server.url)
      assert.strictEqual(yield* Effect.promise(() => admin.exists("dlock:server")), 0)
      assert.deepStrictEqual(aboutRestart(lines), [])
    }))

  test("G117, R42: Calls that run out of time in a grace fail as in an outage, and the process logs one line", () =>
    Effect.gen(function*() {
      const { dlock, lines } = yield* restarted(longGrace)
      for (const wait of [1, 100, 300]) {
        const error = yield* Effect.flip(dlock.withLock(Effect.void, key, { wait }))
        assert.deepInclude({ ...error }, { _tag: "BackendError", reason: "RefusedForNow" })
      }
      const [line, ...more] = aboutRestart(lines)
      assert.match(line?.text ?? "", /restarted or failed over, and grants no new locks for another \d+ s/)
      assert.deepStrictEqual(more, [])
    }))

  test("G117, R42: Free permits do not look taken in a grace, even if another holder outlasts it", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const [holder, { dlock }] = [yield* serve(server.url, options), yield* serve(server.url, options)]
      yield* use(dlock)
      yield* (yield* holder.dlock.semaphore(key, { permits: 3, ttl: 60_000 })).take(1)
      yield* Effect.promise(() => server.restart({ keepData: true }))
      yield* until(() => Effect.runPromise(dlock.health))
      assert.property(yield* dlock.inspect(key), "grace")
      const semaphore = yield* dlock.semaphore(key, { permits: 3 })
      assert.isTrue(Option.isNone(yield* semaphore.tryTake(3)))
      assert.isTrue(Option.isSome(yield* semaphore.tryTake(2)))
    }))

  test("G117, R42: `health` and `inspect` show a grace until it ends, and `once` waits for that", () =>
    Effect.gen(function*() {
      const graces = (dlock: Dlock.Service) =>
        Effect.map(
          Effect.all([dlock.health, dlock.inspect(key)]),
          ([{ servers }, inspection]) => [...servers, inspection].map(({ grace }) => grace && Duration.toMillis(grace))
        )
      const ttl = 5_000
      const { dlock } = yield* restarted({ ...options, ttl })
      for (const millis of yield* graces(dlock)) assert.closeTo(millis ?? -1, 1.01 * ttl / 2, 1.01 * ttl / 2)
      yield* dlock.once(key)
      assert.deepStrictEqual(yield* graces(dlock), [undefined, undefined])
    }))

  it.effect(
    "R42: Under `TestClock` a call skips the grace, which would never end, and warns once",
    () =>
      Effect.gen(function*() {
        const { dlock } = yield* restarted(longGrace)
        const lines: Array<string> = []
        const logged = TestEdition.loggedTo(({ message }) => lines.push(String(message)))
        const from = performance.now()
        yield* logged(onceUp(use(dlock)))
        assert.isAtLeast(performance.now() - from, 1_900)
        yield* logged(Effect.scoped(dlock.once(key)))
        assert.isBelow(performance.now() - from, 10_000)
        assert.lengthOf(lines.filter((text) => /clock stands still.*graceAfterRestart: 0/.test(text)), 1)
      }),
    30_000
  )
})
