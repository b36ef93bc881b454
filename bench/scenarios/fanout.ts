/** One job for many callers in four processes. Measures how long they wait after its end, and the cost. */
import type { Sample, Scenario } from "../scenario.js"
import { noLonger } from "../scenario.js"
import type { Group } from "../support/group.js"
import type { Run } from "../support/work.js"
import { processes } from "./contended.js"

let flights = 0

export interface FanoutOptions {
  readonly ids: number
  readonly callers: number
  readonly payloadBytes: number
  /** Must be long enough for all callers to ask before the job ends. */
  readonly jobMillis?: number | undefined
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
export const fly = async (
  group: Group,
  { callers, ids, jobMillis = 200, payloadBytes }: FanoutOptions
): Promise<Sample> => {
  const work = {
    kind: "fanout",
    ids: Array.from({ length: ids }, () => `flight:${flights++}`),
    callers,
    jobMillis,
    payloadBytes
  } as const
  const outcome = await group.run(processes, work)
  // Waiters send these at intervals, so their number depends on the time and not on the number of waiters.
  const pings = outcome.sent.get("ping") ?? 0
  const asked = ids * callers * processes
  return {
    figures: {
      over: outcome.seconds * 1000 - jobMillis,
      commands: (outcome.commands - pings) / ids,
      pings,
      copies: outcome.bytesOut / (ids * payloadBytes),
      redisMicros: outcome.redisMicros / ids,
      cpuMicros: outcome.cpuMicros / asked
    },
    wrong: [
      ...wrongRuns(outcome.processes.flatMap(({ runs }) => runs)),
      ...outcome.landed === asked ? [] : [`${asked - outcome.landed} callers got something else`]
    ]
  }
}

export const fanout = (options: FanoutOptions, quick: boolean): Scenario => ({
  title: `Fanout in 4 processes, ${options.ids === 1 ? "one id" : `${options.ids} ids at once`}, ${
    options.callers.toLocaleString("en-US")
  } callers each`,
  contenders: quick
    ? ["ours", "luaQueue", "dlock12"]
    : ["ours", "released", "protocol", "protocolFibers", "luaQueue", "luaQueueFibers", "dlock12"],
  // Single rounds differ by a factor of two.
  rounds: quick ? 2 : 25,
  // After this the code is compiled. Without it, a thousand callers take every contender three times as long.
  warmUp: async (group) => {
    for (let i = 0; i < (quick ? 1 : 60); i++) await fly(group, { ...options, jobMillis: 20 })
  },
  play: (group) => fly(group, options),
  columns: [
    { figure: "over", title: "ms over the job" },
    { figure: "over", title: "of the floor", of: "luaQueue" },
    { figure: "commands", title: "commands an id" },
    { figure: "pings", title: "PINGs beside, in all" },
    { figure: "copies", title: "bytes out / payload" },
    { figure: "redisMicros", title: "µs of Redis an id" },
    { figure: "cpuMicros", title: "µs of processor a caller" }
  ],
  targets: [
    noLonger("over"),
    { figure: "over", of: "dlock12", what: "of the time of dlock 12 over the job", atMost: 1 },
    { figure: "commands", what: "commands an id, without PINGs", atMost: 5 },
    { figure: "copies", what: "times the payload went out", atMost: 3.3 }
  ],
  notes: `A job of ${options.jobMillis ?? 200} ms, ${
    options.payloadBytes.toLocaleString("en-US")
  } bytes. Nobody else has a fanout.`
})
