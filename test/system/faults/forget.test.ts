/** R55 (read your writes) on a slow or broken network. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type { Dlock } from "../../../src/index.js"
import { makeJob } from "../../api/fanout/sharing.suite.js"
import { clientOf, proxyTo, redis, serve, tagOf, test } from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import { untilFollowers } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"

const keep = "1 hour"

/** `far` reaches Redis through the proxy. */
const setup = Effect.gen(function*() {
  const server = yield* redis
  const proxy = yield* proxyTo(server)
  const [{ dlock: far }, { dlock: near }] = yield* Effect.all([serve(proxy.url), serve(server.url)])
  for (const dlock of [far, near]) yield* Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed })
  return { far, near, proxy, server }
})

const inspect = (dlock: Dlock.Service) => () => Effect.runPromise(dlock.inspect("id", "flight"))

describe.concurrent("forget", () => {
  for (const options of [{ keep }, { keep, stale: keep }] as const) {
    test(`G92: A call after \`forget\` does not share the answer to an earlier call: ${Object.keys(options)}`, () =>
      Effect.gen(function*() {
        const { far, near, proxy, server } = yield* setup
        const admin = yield* clientOf(server.url)
        let data = "old"
        const read = far.fanout("id", Effect.sync(() => data), options)
        yield* Effect.andThen(read, read)
        const scripts = async () => /cmdstat_evalsha:calls=(\d+)/.exec(await admin.info("commandstats"))?.[1]
        const before = yield* Effect.promise(scripts)
        proxy.stallDown()
        const earlier = yield* Effect.forkChild(read)
        yield* until(scripts, (count) => count !== before)
        data = "new"
        yield* near.forget("id")
        const later = yield* Effect.forkChild(read)
        yield* runForkedFibers
        proxy.heal({ deliver: true })
        assert.deepStrictEqual([yield* Fiber.join(earlier), yield* Fiber.join(later)], ["old", "new"])
      }))
  }

  test("R92: The copy of a failed `forget` that the driver sends after an outage spares a later run", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      proxy.refuse()
      // The process has not noticed this yet, so it writes the command.
      proxy.killAll()
      yield* Effect.flip(far.forget("id"))
      // R92 forgets the runs within a margin after the call.
      yield* Effect.sleep(500)
      yield* near.fanout("id", Effect.succeed("charged"), { keep })
      proxy.accept()
      // The copy goes first on the new connection.
      yield* Effect.eventually(far.inspect("id", "flight"))
      assert.strictEqual(yield* near.fanout("id", Effect.succeed("charged again"), { keep }), "charged")
    }))

  test("G92: A `push` that leads again after an outage does not share its result from before `forget`", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      const completed = yield* Deferred.make<Exit.Exit<string, unknown>>()
      const onCompleted = (exit: Exit.Exit<string, unknown>) => Effect.asVoid(Deferred.succeed(completed, exit))
      const { complete } = yield* far.push("id", onCompleted, { keep, ttl: 300 })
      proxy.stall()
      yield* until(inspect(near), ({ leader }) => leader === undefined)
      yield* near.forget("id")
      proxy.heal({ deliver: true })
      yield* until(inspect(near), ({ leader }) => leader !== undefined)
      const later = yield* Effect.forkChild(near.fanout("id", Effect.succeed("new"), { keep }))
      yield* untilFollowers(near, "id", 1)
      yield* complete(Exit.succeed("old"))
      assert.deepStrictEqual(yield* Deferred.await(completed), Exit.succeed("old"))
      assert.deepStrictEqual([yield* Fiber.join(later), yield* far.fanout("id", Effect.succeed("third"), { keep })], [
        "new",
        "new"
      ])
    }))

  test("R39: The followers of a large `push` get its outcome, although it is forgotten before they have fetched it", () =>
    Effect.gen(function*() {
      const { far, near, proxy } = yield* setup
      const large = "x".repeat(100_000)
      const { complete } = yield* near.push<string, never, never>("id", () => Effect.void, { keep, ttl: longTtl })
      const completed = yield* Deferred.make<Exit.Exit<string, unknown>>()
      yield* Effect.flip(
        far.push("id", (exit: Exit.Exit<string, unknown>) => Effect.asVoid(Deferred.succeed(completed, exit)), { keep })
      )
      proxy.stall()
      yield* complete(Exit.succeed(large))
      yield* until(inspect(near), ({ leader }) => leader === undefined)
      yield* near.forget("id")
      proxy.heal({ deliver: true })
      const exit = yield* Deferred.await(completed)
      assert(Exit.isSuccess(exit) && exit.value === large, String(exit).slice(0, 300))
    }))

  for (const isBack of [false, true]) {
    test(`G33, G92: A leader that cannot reach Redis gives its outcome to a later caller with \`keep\` only ${isBack ? "when Redis is back" : "if Redis answers"}`, () =>
      Effect.gen(function*() {
        const { far, near, proxy } = yield* setup
        const job = makeJob<string>()
        const ask = (options: { readonly keep?: typeof keep; readonly onBackendError?: "run" }) =>
          Effect.forkChild(far.fanout("id", job.effect, { ...options, ttl: "1 minute" }))
        const first = yield* ask({ keep })
        yield* job.started
        proxy.refuse()
        proxy.killAll()
        if (!isBack) yield* near.forget("id")
        const [later, uncached, alone] = [
          yield* ask({ keep }),
          yield* ask({}),
          yield* ask({ keep, onBackendError: "run" })
        ]
        yield* runForkedFibers
        yield* Deferred.succeed(job.outcome, "old")
        assert.deepStrictEqual(yield* Effect.forEach([first, uncached, alone], Fiber.join), ["old", "old", "old"])
        if (isBack) proxy.accept()
        assert.strictEqual(tagOf(yield* Fiber.await(later)), isBack ? "success" : "BackendError")
        assert.strictEqual(job.runs(), 1)
      }))
  }
})
