/** Calls that a process makes at the same time share commands (R51). Each must end as it would by itself. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Dlock } from "../../../src/index.js"
import { clientOf, serve, serveClients, test } from "../../support/faults.js"
import { redisWith } from "../../support/redisServer.js"
import { ask } from "./topologies.js"

/** Makes a call for each key at once. Returns its value, or the reason of its error. */
const outcomesOf = <A, E extends { readonly reason: string }, R>(
  keys: ReadonlyArray<string>,
  call: (key: string) => Effect.Effect<A, E, R>
) =>
  Effect.forEach(keys, (key) => Effect.catch(call(key), ({ reason }) => Effect.succeed(reason)), {
    concurrency: "unbounded"
  })

describe.concurrent("calls at the same time", () => {
  test("R8, R51: A key that the ACL forbids fails only its own call", () =>
    Effect.gen(function*() {
      const server = yield* redisWith({})
      yield* ask(server, (client) => client.call("ACL", ..."SETUSER app on >pass +@all &* ~*{mine*".split(" ")))
      const { dlock } = yield* serve(`redis://app:pass@127.0.0.1:${server.port}`)
      const keys = ["mine1", "mine2", "other", "mine3"]
      const expected = ["mine1", "mine2", "Refused", "mine3"]
      assert.deepStrictEqual(yield* outcomesOf(keys, (key) => dlock.withLock(Effect.succeed(key), key)), expected)
      assert.deepStrictEqual(yield* outcomesOf(keys, (id) => dlock.fanout(id, Effect.succeed(id))), expected)
    }))

  test("G26: Closing the layer sends the releases that are still in the outbox", () =>
    Effect.gen(function*() {
      const { url } = yield* redisWith({})
      const runtime = ManagedRuntime.make(Dlock.layerRedis({ url }))
      const dlock = yield* Effect.promise(() => runtime.runPromise(Dlock.Dlock))
      const locks = yield* Effect.forEach(["a", "b"], (key) => dlock.once(key))
      yield* Effect.promise(() =>
        new Promise((closed) => {
          // The first release is sent at once. The second one waits for the end of the turn.
          for (const { release } of locks) setImmediate(() => Effect.runFork(release))
          setImmediate(() => closed(runtime.dispose()))
        })
      )
      const other = yield* serve(url)
      yield* other.dlock.multi(["a", "b"])
    }))

  test("R51: Closing the layer sends the outcomes that are still in the outbox", () =>
    Effect.gen(function*() {
      const { url } = yield* redisWith({})
      const runtime = ManagedRuntime.make(Dlock.layerRedis({ url }))
      const dlock = yield* Effect.promise(() => runtime.runPromise(Dlock.Dlock))
      const ids = ["a", "b"]
      const options = { keep: "1 minute" } as const
      const pushes = yield* Effect.forEach(
        ids,
        (id) => dlock.push<string, never, never>(id, () => Effect.void, options)
      )
      yield* Effect.promise(() =>
        new Promise((closed) => {
          // The first outcome is sent at once. The second one waits for the end of the turn.
          for (const { complete } of pushes) setImmediate(() => Effect.runFork(complete(Exit.succeed("first"))))
          setImmediate(() => closed(runtime.dispose()))
        })
      )
      const other = yield* serve(url)
      const outcomes = yield* outcomesOf(ids, (id) => other.dlock.fanout(id, Effect.succeed("again"), options))
      assert.deepStrictEqual(outcomes, ["first", "first"])
    }))

  test("R51: On a client with `stringNumbers`, jobs run beside a call that gets a cached outcome", () =>
    Effect.gen(function*() {
      const { url } = yield* redisWith({})
      const commands = yield* clientOf(url, { stringNumbers: true })
      const { dlock } = yield* serveClients(commands, yield* clientOf(url))
      const fanout = (id: string) => dlock.fanout(id, Effect.succeed(id), { keep: "1 minute" })
      yield* fanout("cached")
      const ids = ["a", "b", "cached", "c"]
      assert.deepStrictEqual(yield* outcomesOf(ids, fanout), ids)
    }))
})
