/** Every call finds its result in the cache. Compares `fanout` with bentocache and a plain `GET`. */
import type { Sample, Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group } from "../support/group.js"
import { bytesOf } from "../support/memory.js"
import type { ReadWork } from "../support/work.js"

const batch = 50

/** Fills the cache in batches, so that large results do not time out behind each other, and then reads it. */
const warmUp = async (group: Group, work: ReadWork, millis: number) => {
  for (let first = 0; first < work.ids.length; first += batch) {
    const ids = work.ids.slice(first, first + batch)
    await group.run(1, "local", { ...work, ids, callers: ids.length, millis: 0 })
  }
  await group.run(1, "local", { ...work, millis })
}

const read = async (group: Group, work: ReadWork): Promise<Sample> => {
  const { commands, cpuMicros, executions, landed, redisMicros, seconds } = await group.run(1, "local", work)
  return {
    figures: {
      speed: landed / seconds,
      cpuMicros: cpuMicros / landed,
      redisMicros: redisMicros / landed,
      commands: commands / landed,
      bytes: await bytesOf(await group.admin(), work.ids[0]!)
    },
    wrong: executions === 0 ? [] : [`${executions} misses`]
  }
}

/**
 * The first two take different paths through the code, so they warm it up for the others. Each id gets a full read at
 * the start of a round and then once a second, so a shorter round overstates the share of those among cheap hits.
 */
const shapes = [
  { kilobytes: 1, ids: 500, callers: 64, warmUpMillis: 1_500, roundMillis: 1_000, hasClients: true },
  { kilobytes: 1, ids: 500, callers: 1, warmUpMillis: 1_000, roundMillis: 1_000, hasClients: true },
  { kilobytes: 1, ids: 1, callers: 64, warmUpMillis: 300 },
  { kilobytes: 100, ids: 100, callers: 64, warmUpMillis: 1_000 },
  // More than a process remembers.
  { kilobytes: 100, ids: 400, callers: 64, warmUpMillis: 1_500 },
  { kilobytes: 100, ids: 100, callers: 64, warmUpMillis: 3_000, hasBuiltIns: true }
]

const several = (count: number, noun: string): string => count === 1 ? `1 ${noun}` : `${count} ${noun}s`

export const hits: ReadonlyArray<Scenario> = shapes.map((one, shape) => {
  const { callers, hasBuiltIns = false, hasClients = false, ids, kilobytes, roundMillis = 300, warmUpMillis } = one
  const what = `${kilobytes} KB${hasBuiltIns ? " with dates and bytes" : ""}`
  const work: ReadWork = {
    kind: "read",
    ids: Array.from({ length: ids }, (_, i) => `product:${shape}:${String(i).padStart(4, "0")}`),
    callers,
    payloadBytes: 1_000 * kilobytes,
    hasBuiltIns,
    millis: roundMillis
  }
  return {
    title: titled(`Cache hits of ${what} on ${several(ids, "id")}: ${several(callers, "caller")}`, "local"),
    contenders: [
      "plainGet",
      "oursKeep",
      "oursStale",
      "oursKeepWithPromises",
      "oursStaleWithPromises",
      ...hasClients ? ["oursKeepOnClient", "oursKeepWithPromisesOnClient"] as const : [],
      "bentocache",
      "bentocacheInMemory"
    ],
    rounds: 5,
    warmUp: (group) => warmUp(group, work, warmUpMillis),
    play: (group) => read(group, work),
    columns: [
      { figure: "speed", title: "hits per second" },
      { figure: "speed", title: "relative to bentocache", of: "bentocache" },
      { figure: "cpuMicros", title: "client CPU per hit (µs)" },
      { figure: "redisMicros", title: "Redis CPU per hit (µs)" },
      { figure: "commands", title: "commands per hit" },
      { figure: "bytes", title: "Redis memory per result (bytes)" }
    ]
  }
})

const columnsOf = (what: string): Scenario["columns"] => [
  { figure: "speed", title: `${what}s per second` },
  { figure: "speed", title: "relative to bentocache", of: "bentocache" },
  { figure: "cpuMicros", title: `client CPU per ${what} (µs)` },
  { figure: "redisMicros", title: `Redis CPU per ${what} (µs)` }
]

const sizes = [{ kilobytes: 1, firstReads: 4_000 }, { kilobytes: 100, firstReads: 200 }]

let filled = 0

const eachWithItsJob = (round: Awaited<ReturnType<Group["run"]>>): Sample => {
  const { cpuMicros, executions, landed, redisMicros, seconds } = round
  return {
    figures: { speed: landed / seconds, cpuMicros: cpuMicros / landed, redisMicros: redisMicros / landed },
    wrong: executions === landed ? [] : [`${executions} jobs ran instead of ${landed}`]
  }
}

/** The process has filled the cache, but has not read these results. */
const firstReads = sizes.map(({ firstReads, kilobytes }): Scenario => {
  const play = async (group: Group) => {
    const ids = Array.from({ length: firstReads }, () => `first:${++filled}`)
    const work = { kind: "read", ids, payloadBytes: 1_000 * kilobytes, hasBuiltIns: false, millis: "once" } as const
    await group.run(1, "local", { ...work, callers: batch })
    return read(group, { ...work, callers: 64 })
  }
  return {
    title: titled(`First reads of ${kilobytes} KB: 64 callers`, "local"),
    contenders: ["oursKeep", "oursKeepWithPromises", "bentocache"],
    ...{ rounds: 5, warmUp: play, play, columns: columnsOf("hit") }
  }
})

/** Each call has a new id, so it runs its job and stores the result. */
const fills = sizes.map(({ firstReads, kilobytes }): Scenario => {
  const play = async (group: Group): Promise<Sample> => {
    const ids = Array.from({ length: firstReads }, () => `filled:${++filled}`)
    const work = { kind: "read", ids, payloadBytes: 1_000 * kilobytes, hasBuiltIns: false, millis: "once" } as const
    return eachWithItsJob(await group.run(1, "local", { ...work, callers: 64 }))
  }
  return {
    title: titled(`Filling the cache with results of ${kilobytes} KB: 64 callers`, "local"),
    contenders: ["oursKeep", "oursKeepWithPromises", "bentocache"],
    ...{ rounds: 5, warmUp: play, play, columns: columnsOf("fill") }
  }
})

const rewrites = sizes.map(({ kilobytes }): Scenario => {
  const ids = Array.from({ length: 64 }, (_, i) => `rewritten:${kilobytes}:${i}`)
  const run = (group: Group, millis: number) =>
    group.run(1, "local", { kind: "rewrite", ids, callers: ids.length, payloadBytes: 1_000 * kilobytes, millis })
  return {
    title: titled(
      `Results of ${kilobytes} KB that are forgotten and filled as often as they are hit: 64 callers`,
      "local"
    ),
    contenders: ["oursKeep", "oursKeepWithPromises", "bentocache"],
    rounds: 5,
    warmUp: (group) => run(group, 1_000),
    play: async (group) => eachWithItsJob(await run(group, 300)),
    columns: columnsOf("turn")
  }
})

/** What a process cannot remember. */
export const coldHits = [...firstReads, ...fills, ...rewrites]
