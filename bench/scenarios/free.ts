/** Free locks, acquired and released. Compares the library and Effect with two bare commands. */
import type { Scenario, Target } from "../scenario.js"
import { noSlower, playing } from "../scenario.js"
import { ofCycles } from "../support/samples.js"

const columns: Scenario["columns"] = [
  { figure: "speed", title: "of raw", of: "raw" },
  { figure: "speed", title: "a second" },
  { figure: "micros", title: "µs each" },
  { figure: "cpuMicros", title: "µs of its processor each" },
  { figure: "commands", title: "commands each" },
  { figure: "redisMicros", title: "µs of Redis each" }
]

const keysOf = (count: number) => Array.from({ length: count }, (_, i) => `free:${i}`)

/**
 * The first round is not measured, because code is compiled only after some thousands of operations. A contender that
 * has played a similar scenario before needs fewer.
 */
const cycles = (count: number, measured: number, warming: number): Scenario["play"] => async (group, round) => {
  const all = round === 0 ? warming : measured
  // This contender opens a connection for each lock, and would take longer than all others together.
  const times = Math.ceil((group.id === "effectDistributedLock" ? Math.min(all / 10, 1_000) : all) / count)
  const outcome = await group.run(1, { kind: "cycle", keys: keysOf(count), times })
  return ofCycles(outcome, count * times)
}

const share = (what: string, atLeast: number, by: Target["by"] = "ours"): Target => ({
  figure: "speed",
  of: "raw",
  by,
  what,
  atLeast
})

/** The library and its layers, from two bare commands upwards. */
const made = [
  "raw",
  "ours",
  "released",
  "oursOnNodeRedis",
  "oursOnEffect3",
  "oursByPromise",
  "rawEffect",
  "rawEffect3"
] as const
const byHand = ["protocol", "protocolFibers"] as const
const inBatches = ["protocolBatches", "rawBatches", "rawPipelined"] as const
/** The floors for the targets that only 64 locks at once have. */
const floors = ["rawBatches3", "recordBatches"] as const
const peers = ["redisSemaphore", "redlock", "redlockUniversal", "effectDistributedLock", "dlock12"] as const

export const oneAfterTheOther = (quick: boolean): Scenario => ({
  title: "A free lock, acquired and released, one after the other",
  contenders: playing(quick, [...made, ...byHand, "oursWithLock", "tokenList", "luaQueue", ...peers]),
  rounds: quick ? 2 : 11,
  // With fewer operations, it depends on chance whether the process stays on one core with the server. For two bare
  // commands that makes a factor of three.
  play: cycles(1, 2_000, quick ? 1_000 : 20_000),
  columns,
  targets: [
    noSlower("speed"),
    share("of raw, inside one Effect program", 0.5),
    { figure: "commands", what: "commands an operation", atMost: 2 }
  ]
})

export const atOnce = (count: number, quick: boolean): Scenario => ({
  title: `${count} free locks at once, each on a key of its own`,
  contenders: playing(quick, [...made, "oursWithLock", ...inBatches, ...count === 64 ? floors : [], ...peers]),
  rounds: quick ? 2 : 9,
  // A process is slow at first after it has been idle, so a round must last well over a tenth of a second.
  play: cycles(count, quick ? 2_000 : 32_000, quick ? 2_000 : 60_000),
  columns,
  targets: [
    noSlower("speed"),
    share("of raw, inside one Effect program", count < 64 ? 0.85 : 1.4),
    ...count !== 64 ? [] : [
      share("of raw, withLock", 1, "oursWithLock"),
      share("of raw, on Effect 3", 0.6, "oursOnEffect3"),
      { figure: "redisMicros", what: "µs of Redis each", atMost: 12 },
      { figure: "cpuMicros", what: "µs of its processor each", atMost: 20 }
    ]
  ]
})

/** The cost of grants that a replica confirms. */
export const confirmed = (count: number, quick: boolean): Scenario => ({
  title: `${count} free ${count === 1 ? "lock" : "locks at once"}, confirmed by a replica`,
  contenders: ["oursBesideReplica", "oursConfirmed", "releasedConfirmed"],
  rounds: quick ? 3 : 11,
  play: cycles(count, 2_000 + 60 * count, quick ? 2_000 : 8_000),
  columns: [
    { figure: "speed", title: "of those that are not", of: "oursBesideReplica" },
    ...columns.filter(({ of }) => of === undefined)
  ],
  targets: [
    noSlower("speed", "oursConfirmed", "releasedConfirmed"),
    ...count === 1
      ? []
      : [{ ...share("of those that are not confirmed", 0.45, "oursConfirmed"), of: "oursBesideReplica" as const }]
  ]
})

export const several = (quick: boolean): Scenario => ({
  title: "8 free keys at once, all or none, one after the other",
  contenders: playing(quick, [
    ...made,
    ...byHand,
    "redlock",
    "redlockUniversal",
    "dlock12"
  ]),
  rounds: quick ? 2 : 9,
  play: async (group, round) => {
    const times = round === 0 ? quick ? 1_000 : 8_000 : quick ? 800 : 2_000
    return ofCycles(await group.run(1, { kind: "multi", keys: keysOf(8), times }), times)
  },
  columns,
  targets: [
    noSlower("speed"),
    share("of its raw script, inside one Effect program", 0.6),
    { figure: "commands", what: "commands an operation", atMost: 2 }
  ],
  notes: "raw is one script that sets all and one that deletes all. "
    + "redis-semaphore and effect-distributed-lock cannot lock several keys at once."
})
