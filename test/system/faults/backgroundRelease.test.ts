/** R57 (background releases) on a slow or broken network. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { Dlock } from "../../../src/index.js"
import { clientOf, proxyTo, redis, serve, test } from "../../support/faults.js"
import { countCommands } from "../../support/redisSpy.js"
import { until } from "../../support/until.js"

/** `far` reaches Redis through the proxy. Its leases outlast the test, so only a release can free a key. */
const setup = Effect.gen(function*() {
  const server = yield* redis
  const proxy = yield* proxyTo(server)
  const far = yield* serve(proxy.url, { awaitRelease: false, ttl: "10 minutes", commandTimeout: "1 minute" })
  const near = yield* serve(server.url)
  return { far, near, proxy, server }
})

const isHeld = (dlock: Dlock.Service) => Effect.map(dlock.inspect("k"), ({ holders }) => holders.length > 0)

const untilFree = (dlock: Dlock.Service) => until(() => Effect.runPromise(isHeld(dlock)), (held) => !held)

describe.concurrent("awaitRelease: false", () => {
  test("G96: A call returns before its release has arrived, and the release survives a lost connection", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      yield* far.dlock.withLock(Effect.sync(() => proxy.stallUp()), "k")
      assert.isTrue(yield* isHeld(near.dlock))
      proxy.killAll()
      proxy.heal()
      yield* untilFree(near.dlock)
    }))

  test("G96: The option of a call overrides that of the layer", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      const entered = yield* Deferred.make<void>()
      const stall = Effect.andThen(Effect.sync(() => proxy.stallDown()), Deferred.succeed(entered, undefined))
      const call = yield* Effect.forkChild(far.dlock.withLock(stall, "k", { awaitRelease: true }))
      yield* Deferred.await(entered)
      yield* untilFree(near.dlock)
      assert(Option.isNone(yield* TestEdition.poll(call)))
      proxy.heal({ deliver: true })
      yield* Fiber.join(call)
    }))

  test("G96: Closing the layer waits for the release", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      yield* far.dlock.withLock(Effect.sync(() => proxy.delay(100)), "k")
      yield* far.close
      assert.isFalse(yield* isHeld(near.dlock))
    }))

  test("G96: Closing the layer waits for the release through an outage, as the call would have", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      yield* far.dlock.withLock(Effect.sync(() => proxy.stallUp()), "k")
      const closing = yield* Effect.forkChild(far.close)
      // Longer than closing waits for any other request.
      yield* Effect.sleep("2 seconds")
      assert(Option.isNone(yield* TestEdition.poll(closing)))
      proxy.heal({ deliver: true })
      yield* Fiber.join(closing)
      assert.isFalse(yield* isHeld(near.dlock))
    }))

  test("G96: If the outage outlasts `commandTimeout`, the log says that the lock stays", () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      const far = yield* serve(proxy.url, { awaitRelease: false, ttl: "10 minutes", commandTimeout: "2 seconds" })
      const logged: Array<string> = []
      yield* far.dlock.withLock(Effect.sync(() => proxy.stallUp()), "k").pipe(
        TestEdition.loggedTo(({ message }) => logged.push(String(message)))
      )
      yield* far.close
      assert.lengthOf(logged, 1)
      assert.include(logged[0], "not released before its layer closed, and may stay until its lease ends")
    }))

  test("G96: A release shares its command with the next acquire", () =>
    Effect.gen(function*() {
      const { far, server } = yield* setup
      const admin = yield* clientOf(server.url)
      const calls = Effect.forEach(Array.from({ length: 100 }), () => far.dlock.withLock(Effect.void, "k"))
      yield* calls
      const { counts } = yield* Effect.promise(() => countCommands(admin, () => Effect.runPromise(calls)))
      // One for each call, and the last release of each run.
      assert.isAtMost(counts["evalsha"] ?? NaN, 102)
    }))
})
