/** One job for many callers in four processes. Measures how long they wait after its end, and the cost. */
import type { Route, Sample, Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group } from "../support/group.js"
import type { Run } from "../support/work.js"
import { processes } from "./contended.js"

let flights = 0

interface FanoutOptions {
  readonly ids: number
  readonly callers: number
  readonly payloadBytes: number
  /** Must be long enough for all callers to ask before the job ends. */
  readonly jobMillis: number
}

/**
 * Two jobs of one id at the same time are always an error. So is a second job after the first, unless a process has
 * asked after the end of the first. The job is so long that this happens only on a machine that stalls.
 */
const wrongRuns = (runs: ReadonlyArray<Run>): ReadonlyArray<string> => {
  let atOnce = 0
  let again = 0
  const endOf = new Map<string, number>()
  for (const { endedAt, id, startedAt } of [...runs].sort((a, b) => a.startedAt - b.startedAt)) {
    const end = endOf.get(id)
    if (end !== undefined && startedAt < end) atOnce++
    else if (end !== undefined) again++
    endOf.set(id, Math.max(end ?? 0, endedAt))
  }
  return [
    ...atOnce === 0 ? [] : [`${atOnce} jobs ran beside another of their id`],
    ...again === 0 ? [] : [`${again} jobs ran again after their end`]
  ]
}

/** Plays one round. The job must run once for each id, and all callers must get its outcome. */
const fly = async (
  group: Group,
  route: Route,
  { callers, ids, jobMillis, payloadBytes }: FanoutOptions
): Promise<Sample> => {
  const work = {
    kind: "fanout",
    ids: Array.from({ length: ids }, () => `flight:${flights++}`),
    callers,
    jobMillis,
    payloadBytes
  } as const
  const outcome = await group.run(processes, route, work)
  // Waiters send these at intervals, so their number depends on the time and not on the number of waiters.
  const pings = outcome.sent.get("ping") ?? 0
  const asked = ids * callers * processes
  return {
    figures: {
      over: outcome.seconds * 1000 - jobMillis,
      commands: (outcome.commands - pings) / ids,
      redisMicros: outcome.redisMicros / ids,
      cpuMicros: outcome.cpuMicros / asked
    },
    wrong: [
      ...wrongRuns(outcome.processes.flatMap(({ runs }) => runs)),
      ...outcome.landed === asked ? [] : [`${asked - outcome.landed} callers got something else`]
    ]
  }
}

const shapes: ReadonlyArray<FanoutOptions> = [
  { ids: 1, callers: 10, payloadBytes: 10_000, jobMillis: 50 },
  { ids: 1, callers: 1_000, payloadBytes: 10_000, jobMillis: 200 },
  { ids: 500, callers: 1, payloadBytes: 1_000, jobMillis: 400 }
]

const warmUp = async (group: Group) => {
  for (let i = 0; i < 20; i++) {
    for (const shape of shapes) await fly(group, "local", { ...shape, jobMillis: 10 })
  }
}

export const fanout = (route: Route): ReadonlyArray<Scenario> =>
  shapes.map((shape) => ({
    title: titled(
      shape.ids === 1
        ? `Fanout: one id, with ${shape.callers.toLocaleString("en-US")} callers in each of 4 processes`
        : `Fanout: ${shape.ids} ids at once, with one caller in each of 4 processes`,
      route
    ),
    contenders: ["ours", "dlock12"],
    // Single rounds differ by a factor of two.
    rounds: 15,
    warmUp,
    play: (group) => fly(group, route, shape),
    columns: [
      { figure: "over", title: "time added to the job (ms)" },
      { figure: "over", title: "relative to dlock 12", of: "dlock12" },
      { figure: "commands", title: "commands per id" },
      { figure: "redisMicros", title: "Redis CPU per id (µs)" },
      { figure: "cpuMicros", title: "client CPU per caller (µs)" }
    ],
    notes: `The job takes ${shape.jobMillis} ms and returns ${shape.payloadBytes.toLocaleString("en-US")} bytes.`
  }))
