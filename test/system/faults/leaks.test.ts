/** Looks for leaks after ten thousand operations of every kind, on a network and a server that fail now and then. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Redis as Client } from "ioredis"
import { is, patience, proxyTo, redis, test, ttl, untilOnlyFences } from "../../support/faults.js"
import { allKeys } from "../../support/redisSpy.js"
import { until } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import type { Left } from "./cycling.js"

const count = 10_000

/**
 * Compiled code and caches keep growing, by 2 MB in the first ten thousand cycles and by 0.2 to 0.7 MB in later rounds.
 * This limit allows 150 bytes per cycle. A leaked lease takes 400.
 */
const heapNoise = 1_500_000

test(
  "G22, G25, G26: 10,000 mixed cycles with faults leak no heap, fibers, timers, sockets, listeners or keys",
  () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const admin = new Client(server.url)
      yield* Effect.addFinalizer(() => Effect.sync(() => admin.disconnect()))
      const worker = yield* Effect.acquireRelease(
        Effect.sync(() =>
          spawnWorker(new URL("cycling.ts", import.meta.url), { args: [JSON.stringify({ url: proxy.url })] })
        ),
        (worker) => Effect.promise(() => worker.kill())
      )
      const { atRest } = yield* Effect.promise(() => worker.next(is("ready")))

      const faults: ReadonlyArray<() => unknown> = [
        () => proxy.killAll(),
        () => proxy.onlySubscribers().killAll(),
        () => admin.script("FLUSH"),
        () => proxy.stall(),
        // Long enough for commands to run out of time.
        () => {},
        () => {},
        () => proxy.heal(),
        () => admin.call("CLIENT", "KILL", "TYPE", "pubsub"),
        // The proxy cuts the connections, and refuses their attempts to reconnect.
        () => [proxy.refuse(), proxy.killAll()],
        () => proxy.accept(),
        () => proxy.killAll({ fin: true }),
        () => admin.flushall()
      ]
      const connections = async () => String(await admin.client("LIST")).trim().split("\n").length - 1
      const connectedAtRest = yield* Effect.promise(connections)
      let injected = 0
      const fail = Effect.suspend(() => Effect.promise(async () => faults[injected++ % faults.length]!())).pipe(
        Effect.andThen(Effect.sleep(250)),
        Effect.forever
      )
      const run = (cycles: number, meanwhile: Effect.Effect<never> = fail) =>
        Effect.gen(function*() {
          worker.send(cycles)
          yield* Effect.raceFirst(Effect.promise(() => worker.next(is("done"), 4 * patience)), meanwhile)
          proxy.heal()
          proxy.accept()
          const { left } = yield* Effect.promise(() => worker.next(is("left"), patience))
          // SAFETY: the worker sends that.
          return left as Left
        })
      const told: Record<string, number> = {}
      const round = Effect.map(run(count), (left) => {
        for (const [kind, times] of Object.entries(left.told)) told[kind] = (told[kind] ?? 0) + times
        return left
      })
      // Warming up takes two rounds: the heap still grows by 1.2 to 1.5 MB in the second.
      yield* round
      let before = yield* round
      let after = yield* round
      // A fast machine finishes before every fault has been injected.
      const usual = ["success", "interrupted", "LockAcquisitionError", "BackendError", "Failed"]
      const isEnough = () => injected > 16 && usual.every((kind) => (told[kind] ?? 0) > 100)
      for (let rounds = 2; rounds < 6 && !isEnough(); rounds++) [before, after] = [after, yield* round]

      assert.isAbove(injected, 16)
      assert.deepStrictEqual(Object.keys(told).filter((kind) => kind.startsWith("DEFECT")), [])
      for (const kind of usual) assert.isAbove(told[kind] ?? 0, 100, `${kind} of ${JSON.stringify(told)}`)
      assert.strictEqual(after.alive, atRest)
      assert.isBelow(after.heap - before.heap, heapNoise)
      // Runs the first nine cycles, one per kind of lock, without faults. The last fault may have deleted all keys.
      assert.strictEqual((yield* run(9, Effect.never)).alive, atRest)
      assert.strictEqual(connectedAtRest, 4, "two for each of two services")
      yield* until(connections, (now) => now === connectedAtRest)
      yield* untilOnlyFences(server.url)
      worker.send(0)
      assert.deepStrictEqual(yield* Effect.promise(() => worker.exited), { code: 0, signal: null }, worker.output())
      yield* until(connections, (now) => now === 0)
      // As docs/operations.md says, the mark, the note and the records remain. No key returns after those are deleted.
      const left = yield* Effect.promise(() => allKeys(server.url))
      assert.isAbove(left.length, 0)
      for (const key of left) {
        assert.match(key, /^dlock:(highwater|server|(lock|semaphore|readWriteLock):\{[^}]+\}:(fence|order))$/)
      }
      yield* Effect.promise(() => admin.del(...left))
      yield* Effect.sleep(ttl)
      assert.deepStrictEqual(yield* Effect.promise(() => allKeys(server.url)), [])
    }),
  10 * patience
)
