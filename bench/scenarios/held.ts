/** Locks that one process holds and renews. Measures the cost for the process and for Redis. */
import type { ContenderId } from "../contenders/index.js"
import type { Scenario } from "../scenario.js"

const ttlMillis = 6_000
const keys = Array.from({ length: 10_000 }, (_, i) => `held:${i}`)

/** The interval between renewals, as a share of the ttl. Over whole periods the number of commands is exact. */
const periodOf = (id: ContenderId): number => ttlMillis * (id === "ours" ? 1 / 3 : id === "redlock" ? 5.5 / 6 : 0.8)

export const held: Scenario = {
  title: "10,000 held locks in one process, without a network",
  contenders: ["ours", "redisSemaphore", "redlock", "redlockUniversal"],
  rounds: 1,
  play: async (group) => {
    const period = periodOf(group.id)
    const kept = await group.hold({ kind: "hold", keys, ttlMillis }, Math.ceil(4_000 / period) * period)
    return {
      figures: { heap: kept.heapBytes / 1024, commands: kept.commandsPerSecond, delayP99: kept.delayP99 },
      wrong: kept.keys >= keys.length ? [] : [`the server knows ${kept.keys} of ${keys.length} locks`]
    }
  },
  columns: [
    { figure: "heap", title: "heap per lock (KB)" },
    { figure: "commands", title: "commands per second" },
    { figure: "delayP99", title: "event loop delay p99 (ms)" }
  ],
  notes: `The TTL is ${ttlMillis / 1000} s. dlock 12 does not renew, and effect-distributed-lock does not finish.`
}
