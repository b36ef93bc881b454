/**
 * Acquires locks on new keys while a quarter of a cluster's slots move. It fails if a call of this library fails, or if
 * a lock costs more than 2.5 scripts.
 *
 *   npm run bench -- rebalance
 */
import * as Effect from "effect/Effect"
import { Cluster } from "ioredis"
import type { RedisServer } from "../test/support/redisServer.js"
import { ask, clustered, moveSlots } from "../test/system/servers/topologies.js"
import { startArrivals } from "./support/arrivals.js"
import type { Locker } from "./support/lockers.js"
import { ours, peer } from "./support/lockers.js"
import { indices } from "./support/loops.js"

/** The calls of these commands so far, including those that were redirected. */
const count = (servers: ReadonlyArray<RedisServer>, commands: string): Effect.Effect<number> =>
  Effect.map(Effect.forEach(servers, (server) => ask(server, (client) => client.info("commandstats"))), (stats) => {
    const lines = stats.join("").matchAll(new RegExp(`_(?:${commands}):calls=(\\d+).*rejected_calls=(\\d+)`, "g"))
    return [...lines].reduce((sum, [, run, redirected]) => sum + Number(run) + Number(redirected), 0)
  })

const play = (library: string, commands: string, connect: (port: number) => Locker) =>
  Effect.scoped(Effect.gen(function*() {
    const { primaries } = yield* clustered()
    const locker = connect(primaries[0]!.port)
    const calls: Array<Promise<number>> = []
    let failed = 0
    const stop = startArrivals(200, () => {
      const startedAt = performance.now()
      const ended = locker.withLock(`order:${calls.length}`, async () => {}).catch(() => failed++)
      calls.push(ended.then(() => performance.now() - startedAt))
    })
    // A busy process has many recent releases, which it repeats after a failover (R41).
    yield* Effect.sleep("10 seconds")
    const [before, first] = [yield* count(primaries, commands), calls.length]
    yield* moveSlots(primaries[0]!, primaries[1]!, indices(4_096))
    stop()
    const times = (yield* Effect.promise(() => Promise.all(calls.slice(first)))).sort((a, b) => a - b)
    const each = ((yield* count(primaries, commands)) - before) / times.length
    const p99 = Math.round(times[Math.floor(0.99 * times.length)]!)
    console.log(`| ${[library, times.length, failed, each.toFixed(1), p99].join(" | ")} |`)
    return failed === 0 && each <= 2.5
  })).pipe(Effect.runPromise)

console.log("| library | locks | failed | commands for each | p99 (ms) |\n| --- | --- | --- | --- | --- |")
const isGood = await play("effect-dlock", "eval|evalsha", (port) => ours(`redis+cluster://127.0.0.1:${port}`))
await play("redis-semaphore", "set|eval|evalsha", (port) => peer(new Cluster([{ host: "127.0.0.1", port }])))
process.exit(isGood ? 0 : 1)
