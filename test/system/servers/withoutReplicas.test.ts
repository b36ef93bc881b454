/** A primary that answers `NOREPLICAS` is still the primary, so leaving it as after `READONLY` would only do harm. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { atMost, redis, serve, slack, test, timed } from "../../support/faults.js"
import { ask } from "./topologies.js"

test("A primary without its replicas refuses locks at once, serves kept results, and keeps its connections", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const { commands, dlock } = yield* serve(server.url, { ttl: 60_000, commandTimeout: 5_000 })
    const cached = (value: string) => dlock.fanout("cached", Effect.succeed(value), { keep: "1 minute" })
    yield* cached("kept")
    // Once another process gets the result, it is stored.
    const other = yield* serve(server.url, { commandTimeout: 5_000 })
    assert.strictEqual(yield* other.dlock.fanout("cached", Effect.succeed("new"), { keep: "1 minute" }), "kept")
    yield* ask(server, (client) => client.config("SET", "min-replicas-to-write", "1"))
    const socket = commands.stream
    // A backoff between reconnects would grow with each round.
    for (let round = 0; round < 20; round++) {
      const [error, untilRefused] = yield* timed(Effect.flip(dlock.withLock(Effect.void, "k")))
      assert.include(error, { _tag: "BackendError", reason: "RefusedForNow" })
      atMost("until a lock is refused for lack of replicas", untilRefused, slack)
      const [value, untilServed] = yield* timed(cached("new"))
      assert.strictEqual(value, "kept")
      atMost("until a kept result is served without replicas", untilServed, slack)
    }
    assert.isTrue(commands.stream === socket, "the socket is the same")
  }))
