/**
 * One reply or message resumes many callers, and none of them may continue as another one. Background work belongs to
 * none of them.
 */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { AsyncLocalStorage } from "node:async_hooks"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { outsideRequest } from "../../../src/internal/runtime/background.js"
import { makeFork } from "../../../src/internal/runtime/fibers.js"
import { needsRedis } from "../../support/needs.js"
import { newKey, redis } from "../../support/processes.js"
import { redisWith } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"

redis.test("Callers of `withLock` and `fanout` keep their own AsyncLocalStorage", () =>
  Effect.gen(function*() {
    const { dlock } = yield* Effect.flatten(redis.makeServer)
    const key = yield* newKey
    const storage = new AsyncLocalStorage<string>()
    const users = ["a", "b", "c", "d"]
    const calls: ReadonlyArray<(user: string) => Effect.Effect<unknown, unknown>> = [
      (user) => dlock.withLock(Effect.void, key + user),
      () => dlock.withLock(Effect.void, key),
      (user) => dlock.fanout(key + user, Effect.void),
      () => dlock.fanout(key, Effect.void)
    ]
    for (const call of calls) {
      const run = (user: string) => Effect.runPromise(Effect.map(call(user), () => storage.getStore()))
      const seen = yield* Effect.promise(() => Promise.all(users.map((user) => storage.run(user, run, user))))
      assert.deepStrictEqual(seen, users)
    }
  }))

redis.test("A job has the AsyncLocalStorage of its own caller, although another caller has opened the flight", () =>
  Effect.gen(function*() {
    const { dlock } = yield* Effect.flatten(redis.makeServer)
    const id = yield* newKey
    const storage = new AsyncLocalStorage<string>()
    const call = (user: string) =>
      storage.run(user, () => Effect.runFork(dlock.fanout(id, Effect.sync(() => `${user} ${storage.getStore()}`))))
    const [first, second] = [call("a"), call("b")]
    yield* Fiber.interrupt(first)
    assert.strictEqual(yield* Fiber.join(second), "b b")
  }))

for (const lazyConnect of [false, true]) {
  it.live(`Renewals, heartbeats and reconnects run outside every request, with lazyConnect: ${lazyConnect}`, () =>
    Effect.gen(function*() {
      needsRedis()
      const { url } = yield* redisWith({})
      const scope = yield* Effect.scope
      const storage = new AsyncLocalStorage<string>()
      const request = <A, E>(name: string, effect: Effect.Effect<A, E, Scope.Scope>) =>
        Effect.promise(() =>
          storage.run(name, () => Effect.runPromise(TestEdition.silent(Scope.provide(effect, scope))))
        )
      const layer = Dlock.layerOptions({ ttl: 1_500 }).pipe(
        Layer.provideMerge(PubSubLayer.layer),
        Layer.provideMerge(RedisLayer.layer({ url, lazyConnect }))
      )
      const [context, afterBuild] = yield* request(
        "builder",
        Effect.map(Layer.build(layer), (context) => [context, storage.getStore()] as const)
      )
      assert.strictEqual(afterBuild, "builder")
      const dlock = Context.get(context, Dlock.Dlock)
      const clients = [Context.get(context, RedisLayer.Redis).client, Context.get(context, PubSubLayer.PubSub).client]
      // Tracers wrap this method too.
      const sent: Array<{ readonly name: string; readonly during: string | undefined }> = []
      for (const client of clients) {
        const send = client.sendCommand.bind(client)
        client.sendCommand = (command, stream) => {
          sent.push({ name: command.name, during: storage.getStore() })
          return send(command, stream)
        }
      }
      yield* request("holder", dlock.once("k"))
      yield* request("other", dlock.once("other"))
      assert.include(sent.map(({ during }) => during), "other")
      storage.run("waiter", () => Effect.runFork(Effect.forkIn(Effect.scoped(dlock.lock("k")), scope)))
      yield* Effect.repeat(dlock.inspect("k"), { until: ({ waiting }) => waiting === 1 })
      const count = (name: string) => sent.filter((command) => command.name === name).length
      sent.length = 0
      yield* Effect.promise(() => waitFor(() => count("evalsha") >= 2 && count("ping") >= 1))
      for (const { stream } of clients) stream.destroy()
      yield* Effect.promise(() => waitFor(() => count("subscribe") >= 1 && count("evalsha") >= 4))
      assert.deepStrictEqual(sent.filter(({ during }) => during !== undefined), [])
    }))
}

it.live("Background work has neither the span of the request that built the layer, nor the context of its starter", () =>
  Effect.gen(function*() {
    const storage = new AsyncLocalStorage<string>()
    const fork = yield* Effect.withSpan(outsideRequest(makeFork), "request")
    const seen: Array<unknown> = []
    const look = Effect.map(Effect.option(Effect.currentParentSpan), (span) => {
      seen.push([Option.isSome(span), storage.getStore()])
    })
    storage.run("request", () => fork(look))
    storage.run("request", () => fork(look, { forCaller: true }))
    assert.deepStrictEqual(seen, [[false, undefined], [false, "request"]])
  }))
