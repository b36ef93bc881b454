/** Commands that reach Redis twice or out of order. Each call acquires at most one lock, and leaves no orphan. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { Redis as Client } from "ioredis"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import type { Script } from "../../../src/internal/redis/lua/script.js"
import {
  atMost,
  clientOf,
  commandTimeout,
  nothingUnhandled,
  onlyFences,
  proxyTo,
  redis,
  serve,
  serveClients,
  settles,
  slack,
  tagOf,
  test,
  timed
} from "../../support/faults.js"
import { callOf, scriptsRun } from "../../support/scripts.js"
import { until } from "../../support/until.js"

/** Longer than any test, so an orphaned lease does not expire by itself. */
const ttl = 30_000

/** A process behind a proxy, and one that reaches the server directly. The server knows all scripts. */
const setup = Effect.gen(function*() {
  yield* nothingUnhandled
  const server = yield* redis
  const proxy = yield* proxyTo(server)
  const direct = yield* serve(server.url, { ttl })
  yield* direct.dlock.withLock(Effect.void, "warm")
  return { server, proxy, direct: direct.dlock, admin: yield* clientOf(server.url) }
})

const subscribed = (client: Client) => until(async () => (await client.pubsub("CHANNELS", "*")).length === 2)

/** A service whose driver fails a command when the connection closes. The library's own driver resends it. */
const serveGivingUp = (url: string) =>
  Effect.gen(function*() {
    const open = (maxRetriesPerRequest: number) =>
      Effect.acquireRelease(
        Effect.sync(() => new Client(url, { maxRetriesPerRequest, retryStrategy: () => 20 }).on("error", () => {})),
        (client) => Effect.sync(() => client.disconnect())
      )
    return yield* serveClients(yield* open(0), yield* open(20), { ttl })
  })

const drivers = [
  ["a driver that sends again", (url: string) => serve(url, { ttl })],
  ["a driver that gives up", serveGivingUp]
] as const
const moments = ["request-forwarded", "mid-reply"] as const
const cases = drivers.flatMap(([driver, connect]) => moments.map((moment) => ({ driver, connect, moment })))

describe.each(cases)("a connection that is cut at $moment, with $driver", ({ connect, driver, moment }) => {
  const name = `cut ${moment}, ${driver}`
  const cutSetup = Effect.gen(function*() {
    const base = yield* setup
    const { dlock } = yield* connect(base.proxy.url)
    yield* dlock.inspect("k")
    yield* subscribed(base.admin)
    const once = Effect.scoped(dlock.once("k"))
    return {
      ...base,
      dlock,
      succeedsSoon: settles(`next once after ${name}`, slack, Effect.retry(once, { times: 50 })),
      // A tombstone lasts for `commandTimeout`. The first use of the lock after that removes it.
      isSwept: Effect.map(
        timed(once.pipe(Effect.andThen(onlyFences(base.server.url)), Effect.repeat({ until: (only) => only }))),
        ([, took]) => atMost(`swept after ${name}`, took, commandTimeout + slack)
      )
    }
  })

  test("`once` acquires the lock or fails with BackendError on a cut connection, and the lock is free afterwards", () =>
    Effect.gen(function*() {
      const { direct, dlock, isSwept, proxy, succeedsSoon } = yield* cutSetup
      proxy.cutAfter(callOf(Lua.acquire), moment)
      const held = Effect.scoped(Effect.andThen(dlock.once("k"), direct.inspect("k")))
      const exit = yield* Effect.exit(settles(`once ${name}`, commandTimeout + slack, held))
      assert.include(["success", "BackendError"], Exit.isSuccess(exit) ? exit.value : "")
      assert.strictEqual(yield* succeedsSoon, "success")
      yield* isSwept
    }))

  test("`lock` queues at most once or fails with BackendError on a cut connection, and leaves no orphaned waiter", () =>
    Effect.gen(function*() {
      const { direct, dlock, isSwept, proxy, succeedsSoon } = yield* cutSetup
      const scope = yield* Scope.make()
      yield* Scope.provide(direct.once("k"), scope)
      const cut = proxy.cutAfter(callOf(Lua.acquire), moment)
      const waiter = yield* Effect.forkChild(Effect.scoped(dlock.lock("k")))
      yield* Effect.promise(() => cut)
      // After this call, the waiter has received its reply, on either connection, or its error.
      yield* Effect.retry(dlock.inspect("k"), { times: 50 })
      assert.isAtMost((yield* direct.inspect("k")).waiting, 1)
      yield* Scope.close(scope, Exit.void)
      const how = yield* settles(`lock ${name}`, commandTimeout + slack, Fiber.join(waiter))
      assert.include(["success", "BackendError"], how)
      assert.strictEqual(yield* succeedsSoon, "success")
      yield* isSwept
    }))

  test("A release on a cut connection frees the lock, whether it succeeds or fails with BackendError", () =>
    Effect.gen(function*() {
      const { dlock, isSwept, proxy, succeedsSoon } = yield* cutSetup
      const lock = yield* dlock.once("k")
      proxy.cutAfter(callOf(Lua.leave), moment)
      const how = yield* settles(`release ${name}`, commandTimeout + slack, lock.release)
      assert.include(["success", "BackendError"], how)
      assert.strictEqual(yield* succeedsSoon, "success")
      yield* isSwept
    }))
})

/** Picks the first connection that sends this script, and holds back everything that it sends from then on. */
const holdFirst = (proxy: Effect.Success<ReturnType<typeof proxyTo>>, script: Script<never, unknown>) => {
  let seen = 0
  const first = proxy.filter((chunk) => callOf(script)(chunk) && seen++ === 0)
  first.stallUp()
  return first
}

test("R15: a copy of an acquire that was answered on a later connection does nothing after the release", () =>
  Effect.gen(function*() {
    const { admin, direct, proxy } = yield* setup
    const { commands, dlock } = yield* serve(proxy.url, { ttl, commandTimeout: 3_000 })
    yield* dlock.inspect("k")
    const first = holdFirst(proxy, Lua.acquire)
    const use = yield* Effect.forkChild(Effect.scoped(dlock.once("k")))
    yield* until(() => first.connections() === 1)
    commands.stream.destroy()
    yield* Fiber.join(use)
    const before = yield* Effect.promise(() => scriptsRun(admin))
    first.heal({ deliver: true })
    yield* until(async () => await scriptsRun(admin) > before)
    assert.deepStrictEqual((yield* direct.inspect("k")).holders, [])
    yield* Effect.scoped(direct.once("k"))
  }))

test("R74, R15: a copy of an acquire that was answered on a later connection does nothing after the withdrawal", () =>
  Effect.gen(function*() {
    const { admin, direct, proxy } = yield* setup
    const { commands, dlock } = yield* serve(proxy.url, { ttl, commandTimeout: 30_000 })
    yield* direct.once("k")
    yield* dlock.inspect("k")
    const first = holdFirst(proxy, Lua.acquire)
    const waiter = yield* Effect.forkChild(Effect.flip(dlock.withLock(Effect.void, "k", { wait: 500 })))
    yield* until(() => first.connections() === 1)
    commands.stream.destroy()
    assert.propertyVal(yield* Fiber.join(waiter), "reason", "Timeout")
    yield* dlock.inspect("k")
    const before = yield* Effect.promise(() => scriptsRun(admin))
    first.heal({ deliver: true })
    yield* until(async () => await scriptsRun(admin) > before)
    assert.strictEqual((yield* direct.inspect("k")).waiting, 0)
  }))

test("G1, R15: a copy of an acquire that timed out does nothing after its leave", () =>
  Effect.gen(function*() {
    const { admin, direct, proxy } = yield* setup
    const { dlock } = yield* serve(proxy.url, { ttl, commandTimeout: 1_000 })
    yield* dlock.inspect("k")
    // A slow round trip makes the estimate of the server's clock less exact, so the copy stays valid for longer.
    proxy.stallUp()
    const asked = yield* Effect.forkChild(dlock.inspect("k"))
    yield* Effect.sleep(600)
    proxy.heal({ deliver: true })
    yield* Fiber.join(asked)
    const first = holdFirst(proxy, Lua.acquire)
    assert.strictEqual((yield* Effect.flip(Effect.scoped(dlock.once("k"))))._tag, "BackendError")
    // The driver sends the acquire again before the leave. Only the leave deletes a field.
    yield* until(async () => (await admin.info("commandstats")).includes("cmdstat_hdel"))
    const before = yield* Effect.promise(() => scriptsRun(admin))
    first.heal({ deliver: true })
    yield* until(async () => await scriptsRun(admin) > before)
    assert.deepStrictEqual((yield* direct.inspect("k")).holders, [])
    yield* Effect.scoped(direct.once("k"))
  }))

test("an acquire that was interrupted before Redis had its script is not sent once more", () =>
  Effect.gen(function*() {
    const { admin, direct, proxy } = yield* setup
    const { dlock } = yield* serve(proxy.url, { ttl, commandTimeout: 3_000 })
    yield* Effect.scoped(dlock.once("k"))
    // Redis forgets its scripts, and the first command is another caller's release.
    const other = yield* direct.once("other")
    yield* Effect.promise(() => admin.script("FLUSH"))
    yield* other.release
    const before = yield* Effect.promise(() => scriptsRun(admin))
    const replies = proxy.filter(callOf(Lua.acquire))
    replies.stallDown()
    const use = yield* Effect.forkChild(Effect.scoped(dlock.once("k")))
    yield* until(async () => await scriptsRun(admin) === before + 1)
    yield* Fiber.interrupt(use)
    yield* until(async () => await scriptsRun(admin) === before + 2)
    replies.heal({ deliver: true })
    // Replies arrive in order, so after these calls every command that the earlier replies triggered has run.
    yield* dlock.inspect("k")
    yield* dlock.inspect("k")
    assert.deepStrictEqual((yield* direct.inspect("k")).holders, [])
    yield* Effect.scoped(direct.once("k"))
  }))

test("R3: an acquire that is delivered after it timed out is refused", () =>
  Effect.gen(function*() {
    const { admin, direct, proxy } = yield* setup
    const { close, dlock } = yield* serve(proxy.url, { ttl })
    yield* dlock.inspect("k")
    const before = yield* Effect.promise(() => scriptsRun(admin))
    proxy.stall()
    assert.strictEqual(tagOf(yield* Effect.exit(Effect.scoped(dlock.once("k")))), "BackendError")
    yield* close
    proxy.heal({ deliver: true })
    yield* until(async () => await scriptsRun(admin) > before)
    assert.deepStrictEqual((yield* direct.inspect("k")).holders, [])
    yield* Effect.scoped(direct.once("k"))
  }))
