/** Calls that come before a layer knows whether its servers are in their grace (R42). */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Dlock, RedisLayer } from "../../../src/index.js"
import { proxyTo, redis, serveCold, test } from "../../support/faults.js"
import { waitFor } from "../../support/until.js"
import { ask, clustered } from "./topologies.js"

const graceAfterRestart = "1 minute"

const quorumOf = (servers: ReadonlyArray<{ readonly url: string }>) =>
  Dlock.layerQuorum(servers.map(({ url }) => RedisLayer.layer({ url })), { graceAfterRestart })

const layers = {
  "one server": Effect.map(redis, ({ url }) => Dlock.layerRedis({ url, graceAfterRestart })),
  "a quorum": Effect.map(Effect.replicateEffect(redis, 3), quorumOf)
}

const build = <E>(layer: Layer.Layer<Dlock.Dlock, E>) => Effect.map(Layer.build(layer), Context.get(Dlock.Dlock))

/** Waits for the note of a layer that watches the server, and makes it say that the grace has ended. */
const endGrace = (server: Parameters<typeof ask>[0]) =>
  ask(server, async (client) => {
    const note = await waitFor(() => client.hget("dlock:server", "age"), 20_000)
    await client.hset("dlock:server", "age", note!.replace(/\d+$/, "99999999"))
  })

describe.concurrent("a layer with a grace", () => {
  for (const [name, layer] of Object.entries(layers)) {
    test(`G8: Calls fail if a layer on ${name} closes before it is connected, and afterwards`, () =>
      Effect.gen(function*() {
        const scope = yield* Scope.make()
        const dlock = yield* Scope.provide(build(yield* layer), scope)
        const calls = Effect.forEach([dlock.once("a"), dlock.lock("b")], (call) => Effect.flip(call), {
          concurrency: 2
        })
        const early = yield* Effect.forkChild(calls, { startImmediately: true })
        yield* Scope.close(scope, Exit.void)
        const errors = yield* Effect.timeout(Effect.all([Fiber.join(early), calls]), "20 seconds")
        for (const { _tag } of errors.flat()) assert.strictEqual(_tag, "BackendError")
      }))
  }

  test("R42: A process that could not reach Redis at its start gets a free lock as soon as it can", () =>
    Effect.gen(function*() {
      const server = yield* redis
      yield* Effect.scoped(Effect.andThen(serveCold(server.url, { graceAfterRestart }), endGrace(server)))
      const proxy = yield* proxyTo(server)
      proxy.stall()
      const { dlock } = yield* serveCold(proxy.url, { graceAfterRestart, commandTimeout: 2_000 })
      assert.strictEqual((yield* Effect.flip(dlock.once("k")))._tag, "BackendError")
      const call = yield* Effect.forkChild(dlock.once("k"), { startImmediately: true })
      proxy.heal()
      yield* Fiber.join(call)
    }))

  test("R42: The grace of an emptied quorum begins with the first call that it refuses", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.replicateEffect(redis, 3)
      yield* Effect.scoped(Effect.andThen(build(quorumOf(servers)), Effect.forEach(servers, endGrace)))
      const dlock = yield* build(quorumOf(servers))
      yield* Effect.scoped(dlock.once("k"))
      yield* Effect.forEach(servers, (server) => ask(server, (client) => client.flushall()))
      assert.deepInclude({ ...yield* Effect.flip(dlock.lock("k", { wait: 500 })) }, { reason: "RefusedForNow" })
      // By itself, the layer would ask again after a tenth of the grace at the earliest.
      yield* Effect.forEach(servers, (server) =>
        ask(server, (client) => waitFor(() => client.exists("dlock:server"), 4_000)))
    }))

  test("R42: The very first call on an old cluster gets a free lock, though the grace is longer than commandTimeout", () =>
    Effect.gen(function*() {
      const grace = 3_000
      const nodes = (yield* clustered()).primaries.map(({ port }) => ({ host: "127.0.0.1", port }))
      yield* Effect.sleep(grace + 1_000)
      const { dlock } = yield* serveCold("", { cluster: { nodes }, graceAfterRestart: grace, commandTimeout: 2_000 })
      yield* dlock.once("k")
    }))
})
