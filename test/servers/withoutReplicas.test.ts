/** A primary that answers `NOREPLICAS` is still the primary, so leaving it as after `READONLY` would only do harm. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { redis, serve, test } from "../support/faults.js"
import { longTtl } from "../support/longTtl.js"
import { ask } from "./topologies.js"

test("A primary without its replicas refuses locks at once, serves kept results, and keeps its connections", () =>
  Effect.gen(function*() {
    const server = yield* redis
    // A call that waits for its timeout outlasts the test.
    const patient = { ttl: longTtl, commandTimeout: "10 minutes" } as const
    const { commands, dlock } = yield* serve(server.url, patient)
    const cached = (value: string) => dlock.fanout("cached", Effect.succeed(value), { keep: "1 minute" })
    yield* cached("kept")
    // Once another process gets the result, it is stored.
    const other = yield* serve(server.url, patient)
    assert.strictEqual(yield* other.dlock.fanout("cached", Effect.succeed("new"), { keep: "1 minute" }), "kept")
    yield* ask(server, (client) => client.config("SET", "min-replicas-to-write", "1"))
    const socket = commands.stream
    for (let round = 0; round < 20; round++) {
      const error = yield* Effect.flip(dlock.withLock(Effect.void, "k"))
      assert.include(error, { _tag: "BackendError", reason: "RefusedForNow" })
      assert.strictEqual(yield* cached("new"), "kept")
    }
    assert.isTrue(commands.stream === socket, "the socket is the same")
  }))
