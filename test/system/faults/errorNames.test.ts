/** Whatever fails inside, the error names the function that was called, and the metric counts it once. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Dlock } from "../../../src/index.js"
import type { ServiceOptions } from "../../support/faults.js"
import { redis, serveCold, test } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"

type Call = Effect.Effect<unknown, unknown, Scope.Scope>

/** `current` and `assertHeld` ask no server. The type makes a new function of the service need a row. */
const callsOf = (
  dlock: Dlock.Service
): Record<Exclude<keyof Dlock.Service, "current" | "assertHeld" | "semaphore" | "readWriteLock">, Call> & {
  readonly [operation: string]: Call
} => ({
  once: dlock.once("k"),
  tryLock: dlock.tryLock("k"),
  lock: dlock.lock("k"),
  withLock: dlock.withLock(Effect.void, "k"),
  withLockIfAvailable: dlock.withLockIfAvailable(Effect.void, "k"),
  multi: dlock.multi(["a", "b"]),
  withMulti: dlock.withMulti(Effect.void, ["a", "b"]),
  adopt: dlock.adopt({ kind: "lock", key: "k", token: Redacted.make("token") }),
  singleton: dlock.singleton("k", Effect.void, { wait: 0 }),
  fanout: dlock.fanout("id", Effect.void, { keep: "1 minute" }),
  push: dlock.push("pushed", () => Effect.void),
  forget: dlock.forget("id"),
  fanoutStream: Stream.runDrain(dlock.fanoutStream("streamed", Stream.empty)),
  cancel: dlock.cancel("id"),
  health: dlock.health,
  inspect: dlock.inspect("k"),
  list: Stream.runDrain(dlock.list()),
  forceRelease: dlock.forceRelease("k"),
  askRelease: dlock.askRelease("k"),
  "readWriteLock.read": Effect.flatMap(dlock.readWriteLock("k"), (lock) => lock.read)
})

const topologies: Readonly<Record<string, (servers: ReadonlyArray<RedisServer>) => ServiceOptions>> = {
  "one server": () => ({}),
  "a cluster": (servers) => ({ cluster: { nodes: servers.map(({ port }) => ({ host: "127.0.0.1", port })) } }),
  "a quorum": (servers) => ({ quorum: servers.map(({ url }) => url) })
}

const counted = Effect.map(
  TestEdition.metrics,
  (all) => [...all].reduce((sum, [name, value]) => sum + (name.startsWith("dlock_backend_errors_total") ? value : 0), 0)
)

for (const [name, optionsFor] of Object.entries(topologies)) {
  test(`Every call names itself and is counted, if the process never reaches ${name}`, () =>
    Effect.gen(function*() {
      const servers = yield* Effect.replicateEffect(redis, 3)
      for (const server of servers) yield* Effect.promise(() => server.kill())
      const { dlock } = yield* serveCold(servers[0]!.url, { commandTimeout: 200, ...optionsFor(servers) })
      const [calls, before] = [Object.entries(callsOf(dlock)), yield* counted]
      const errors = yield* Effect.forEach(calls, ([, call]) => Effect.flip(call), { concurrency: "unbounded" })
      assert.deepStrictEqual(errors.map((error) => Object(error).operation), calls.map(([operation]) => operation))
      assert.strictEqual((yield* counted) - before, calls.length)
    }))
}
