/**
 * What a call costs Redis in a fleet whose processes each make one call at a time, so that nothing is batched. The
 * services share one process, because that many processes would compete with Redis for the CPU.
 */
import type { Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group } from "../support/group.js"
import type { Shape } from "./http.js"
import { ofCalls, shapes } from "./http.js"

const services = 24

const run = (group: Group, { call, ids }: Shape) =>
  group.run(1, "local", { kind: "fleet", call, ids, payloadBytes: 1_000, services, millis: 500 })

/** A count instead of a time, so that a slow machine also fills the cache and compiles the code. */
const warmUpCalls = 6_000

export const fleet: ReadonlyArray<Scenario> = shapes.map((shape) => ({
  title: titled(`A fleet of ${services} lone callers, each call ${shape.title}`, "local"),
  // Redis gets the same commands from both of our APIs, so one of them is enough.
  contenders: [shape.ours[0]!, shape.peer.id],
  rounds: 9,
  warmUp: async (group) => {
    // A new server, which has no keys of earlier scenarios to expire.
    await group.stop()
    let calls = 0
    while (calls < warmUpCalls) calls += (await run(group, shape)).landed
  },
  play: async (group) => {
    const outcome = await run(group, shape)
    const { figures, wrong } = ofCalls(outcome, shape)
    return { figures: { ...figures, capacity: 1e6 * outcome.landed / outcome.redisMicros }, wrong }
  },
  columns: [
    { figure: "redisMicros", title: "Redis CPU per call (µs)" },
    { figure: "redisMicros", title: `relative to ${shape.peer.name}`, of: shape.peer.id },
    { figure: "capacity", title: "calls per second of Redis CPU" },
    { figure: "commands", title: "commands per call" }
  ],
  notes: shape.call === "cached" ? undefined : "The CPU time of Redis does not include expiring the keys later."
}))
