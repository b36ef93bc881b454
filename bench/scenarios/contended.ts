/** Many waiters in four processes contend for one lock or a few permits. Measures speed, fairness and cost. */
import type { ContenderId } from "../contenders/index.js"
import type { Route, Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group } from "../support/group.js"
import { ofContention } from "../support/samples.js"
import type { ContendWork } from "../support/work.js"

export const processes = 4
const waiters = 32

const contenders: ReadonlyArray<ContenderId> = [
  "ours",
  "redisSemaphore",
  "redlock",
  "redlockUniversal",
  "effectDistributedLock",
  "dlock12"
]

let keys = 0

/** Plays one round. Each round has its own key, so it is not affected by earlier ones. */
export const contend = async (
  group: Group,
  route: Route,
  options: Pick<ContendWork, "millis"> & Partial<Pick<ContendWork, "kind" | "permits" | "holdMillis">>
) => {
  const work: ContendWork = {
    kind: "contend",
    key: `contended:${keys++}`,
    permits: 1,
    waiters: waiters / processes,
    holdMillis: 1,
    ...options
  }
  return ofContention(await group.run(processes, route, work), work)
}

export const turnColumns: Scenario["columns"] = [
  { figure: "speed", title: "turns per second" },
  { figure: "waitP50", title: "wait p50 (ms)" },
  { figure: "waitP99", title: "wait p99 (ms)" },
  { figure: "waitMax", title: "longest wait (ms)" },
  { figure: "fairness", title: "fairness" },
  { figure: "commands", title: "commands per turn" },
  { figure: "cpuMicros", title: "client CPU per turn (µs)" }
]

const warmUp = (group: Group) => contend(group, "local", { holdMillis: 0, millis: 4_000 })

export const handoff = (route: Route): Scenario => ({
  title: titled("Handoff: 32 waiters in 4 processes each hold a lock once, for 1 ms", route),
  contenders,
  rounds: 9,
  warmUp,
  play: (group) => contend(group, route, { millis: 0 }),
  columns: [
    { figure: "idle", title: "handoff latency (ms)" },
    { figure: "waitMax", title: "longest wait (ms)" },
    { figure: "commands", title: "commands per turn" }
  ],
  notes: "The handoff latency is the mean time for which the lock is idle between two holders."
})

export const contended = (route: Route): Scenario => ({
  title: titled("Contention: 32 waiters in 4 processes take turns, and hold a lock for 1 ms", route),
  contenders,
  rounds: 3,
  warmUp,
  play: (group) => contend(group, route, { millis: 1_200 }),
  columns: turnColumns
})

const permits = { kind: "semaphore", permits: 4 } as const

const warmUpSemaphore = (group: Group) => contend(group, "local", { ...permits, holdMillis: 0, millis: 4_000 })

export const semaphore = (route: Route): Scenario => ({
  title: titled("A semaphore with 4 permits: 32 waiters in 4 processes take turns, and hold one for 1 ms", route),
  contenders: ["ours", "redisSemaphore", "effectDistributedLock"],
  rounds: 5,
  warmUp: warmUpSemaphore,
  play: (group) => contend(group, route, { ...permits, millis: 1_000 }),
  columns: [
    ...turnColumns,
    { figure: "idle", title: "permit idle per turn (ms)" },
    { figure: "hold", title: "actual hold (ms)" }
  ],
  notes: "The other libraries have no semaphore. That of dlock 12 has only one permit."
})
