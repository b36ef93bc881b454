/**
 * One call for each request of an HTTP server. Callers in a loop resume together, and so fill their batches, while
 * requests arrive one by one.
 */
import type { ContenderId } from "../contenders/index.js"
import type { Sample, Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group, Outcome } from "../support/group.js"
import type { ServeWork } from "../support/work.js"

export interface Shape extends Pick<ServeWork, "call" | "ids"> {
  readonly title: string
  readonly ours: ReadonlyArray<ContenderId>
  readonly peer: { readonly id: ContenderId; readonly name: string }
}

export const shapes: ReadonlyArray<Shape> = [
  {
    title: "a cache hit of 1 KB",
    call: "cached",
    ids: 500,
    ours: ["oursKeep", "oursKeepWithPromises"],
    peer: { id: "bentocache", name: "bentocache" }
  },
  {
    title: "a lock on a new key",
    call: "lock",
    ids: undefined,
    ours: ["ours", "oursWithPromises"],
    peer: { id: "redisSemaphore", name: "redis-semaphore" }
  },
  {
    title: "a fanout of 1 KB on a new id",
    call: "fanout",
    ids: undefined,
    ours: ["ours", "oursWithPromises"],
    peer: { id: "dlock12", name: "dlock 12" }
  }
]

/** Each round opens new connections, and shorter rounds flattered this library. */
const serve = (group: Group, { call, ids }: Shape, connections: number) =>
  group.run(1, "local", { kind: "serve", call, ids, payloadBytes: 1_000, connections, millis: 1_000 })

/** The speed of single calls, and the cost of each. */
export const ofCalls = (outcome: Outcome, shape: Shape): Sample => {
  const { commands, cpuMicros, executions, landed, redisMicros, seconds } = outcome
  const expected = shape.call === "cached" ? 0 : landed
  return {
    figures: {
      speed: landed / seconds,
      cpuMicros: cpuMicros / landed,
      redisMicros: redisMicros / landed,
      commands: commands / landed
    },
    wrong: executions === expected ? [] : [`${executions} jobs ran instead of ${expected}`]
  }
}

const connectionCounts = [4, 64]

/** A count instead of a time, so that a slow machine also fills the cache and compiles the code. */
const warmUpRequests = 6_000

export const http: ReadonlyArray<Scenario> = shapes.flatMap((shape) => {
  const warmUp = async (group: Group) => {
    for (const connections of connectionCounts) {
      let served = 0
      while (served < warmUpRequests) served += (await serve(group, shape, connections)).landed
    }
  }
  return connectionCounts.map((connections): Scenario => ({
    title: titled(`HTTP requests, each with ${shape.title}: ${connections} connections`, "local"),
    contenders: [...shape.ours, shape.peer.id],
    rounds: 5,
    warmUp,
    play: async (group) => ofCalls(await serve(group, shape, connections), shape),
    columns: [
      { figure: "speed", title: "requests per second" },
      { figure: "speed", title: `relative to ${shape.peer.name}`, of: shape.peer.id },
      { figure: "cpuMicros", title: "HTTP server CPU per request (µs)" },
      { figure: "redisMicros", title: "Redis CPU per request (µs)" },
      { figure: "commands", title: "commands per request" }
    ]
  }))
})
