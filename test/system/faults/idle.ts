/** Checks what a layer sends while nobody calls it, against "Cost in commands" in docs/internals/protocol/commands.md. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Redis } from "ioredis"
import { vi } from "vitest"
import { Dlock } from "../../../src/index.js"
import { test } from "../../support/faults.js"
import { topologies } from "./everyTopology.js"

type Topology = keyof typeof topologies

/** Each command is sent on that many connections, at most once in that many seconds. */
const allowed: Record<Topology, Record<string, { readonly connections: number; readonly seconds: number }>> = {
  "one server": {},
  Sentinel: { "subscribe +switch-master": { connections: 6, seconds: 0.5 } },
  "a cluster": { "cluster slots": { connections: 1, seconds: 30 } },
  "a quorum": { "evalsha dlock:server": { connections: 3, seconds: 1 } }
}

/** Two calls contend for a lock and two share a job, so that every connection has been used. */
const warmUp = Effect.all(
  [1, 2].flatMap(() => [
    Dlock.withLock(Effect.sleep(150), "k"),
    Dlock.fanout("id", Effect.sleep(50), { keep: "1 hour" })
  ]),
  { concurrency: "unbounded" }
)

/** Watches the driver instead of the servers, which also talk to each other. */
const spyOnDriver = Effect.acquireRelease(
  Effect.sync(() => vi.spyOn(Redis.prototype, "sendCommand")),
  (spy) => Effect.sync(() => spy.mockRestore())
)

export const testIdleLayers = (seconds: number): void => {
  for (const name of Object.keys(topologies) as Array<Topology>) {
    test(`A layer that is idle for ${seconds} s sends only what the protocol lists, on ${name}`, () =>
      Effect.gen(function*() {
        const layer = yield* topologies[name]
        const spy = yield* spyOnDriver
        const program = Effect.gen(function*() {
          yield* warmUp
          assert.isNotEmpty(spy.mock.calls)
          // A quorum's call returns with a majority, and can still send to the last server.
          yield* Effect.sleep(200)
          spy.mockClear()
          const from = performance.now()
          yield* Effect.sleep(seconds * 1_000)
          return { calls: [...spy.mock.calls], elapsed: (performance.now() - from) / 1_000 }
        })
        const { calls, elapsed } = yield* Effect.provide(program, layer)

        const sent = calls.map(([{ args, name }]) => `${name} ${args[name === "evalsha" ? 2 : 0]}`.toLowerCase())
        if (name === "Sentinel") assert.isNotEmpty(sent)
        for (const command of new Set(sent)) {
          const { connections, seconds } = allowed[name][command] ?? assert.fail(`It has sent ${command}`)
          const count = sent.filter((other) => other === command).length
          assert.isAtMost(count, connections * (Math.ceil(elapsed / seconds) + 1), command)
        }
      }))
  }
}
