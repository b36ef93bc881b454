/** One run of a stream for all its viewers. Measures the delay of a part, the cost, and the time for a long answer. */
import type { Column, Sample, Scenario } from "../scenario.js"
import type { Group } from "../support/group.js"
import { quantile, sum } from "../support/stats.js"
import type { StreamWork } from "../support/work.js"

type Shape = Omit<StreamWork, "kind" | "id">

let serial = 0

/** Each source must run once, or not at all for a cache hit, and each viewer must get all parts. */
const watch = async (group: Group, shape: Shape): Promise<Sample> => {
  const run = (work: StreamWork) => group.run(shape.viewers.length, "local", work)
  const work = { ...shape, kind: "stream", id: `stream:${serial++}` } as const
  if (shape.isKept) await run(work)
  const { commands, cpuMicros, executions, landed, processes, redisMicros, seconds } = await run(work)
  const viewers = shape.streams * sum(shape.viewers)
  const millis = processes.flatMap(({ callMillis }) => callMillis)
  return {
    figures: {
      commands,
      redisMillis: redisMicros / 1000,
      cpuMillis: cpuMicros / 1000,
      delayP50: quantile(millis, 0.5),
      delayP99: quantile(millis, 0.99),
      millis: seconds * 1000 - shape.waitMillis
    },
    wrong: [
      ...executions === (shape.isKept ? 0 : shape.streams) ? [] : [`the source ran ${executions} times`],
      ...landed === viewers ? [] : [`${viewers - landed} viewers missed parts`]
    ]
  }
}

const live: Shape = { streams: 1, viewers: [34, 33, 33], parts: 500, waitMillis: 400, intervalMillis: 5, isKept: false }
const long: Shape = { streams: 1, viewers: [1], parts: 20_000, waitMillis: 0, intervalMillis: 0, isKept: false }
const chat: Shape = { ...long, streams: 200, parts: 800, intervalMillis: 20 }

const warmUp = async (group: Group) => {
  for (const shape of [{ ...live, intervalMillis: 1 }, long]) await watch(group, shape)
}

const costs: ReadonlyArray<Column> = [
  { figure: "commands", title: "commands" },
  { figure: "redisMillis", title: "Redis CPU (ms)" },
  { figure: "cpuMillis", title: "client CPU (ms)" }
]

const delays: ReadonlyArray<Column> = [
  { figure: "delayP50", title: "median delay of a part (ms)" },
  { figure: "delayP99", title: "p99 (ms)" }
]

const timed = (title: string, shape: Shape): Scenario => ({
  title: `Streams: ${title}`,
  contenders: ["ours", "oursWithPromises", ...shape.isKept ? [] : ["resumableStream" as const]],
  rounds: 3,
  warmUp,
  play: (group) => watch(group, shape),
  columns: [{ figure: "millis", title: "until the end (ms)" }, ...costs]
})

export const streams: ReadonlyArray<Scenario> = [
  {
    ...timed("500 parts, with 100 viewers in 3 processes", live),
    columns: [...costs, ...delays],
    notes: `The source pauses for ${live.intervalMillis} ms after each part, and all viewers come before the first.`
  },
  {
    ...timed("200 streams of 800 parts, with one viewer each", chat),
    columns: [...costs, ...delays],
    notes: `Each source pauses for ${chat.intervalMillis} ms after each part, as a language model does.`
  },
  timed("20,000 parts without a pause, with one viewer", long),
  timed("20,000 parts without a pause, with a viewer in each of 2 processes", {
    ...long,
    viewers: [1, 1],
    waitMillis: 200
  }),
  timed("a cache hit of 20,000 parts", { ...long, isKept: true })
]
