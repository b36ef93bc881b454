/** Three independent servers. Compares the cost of a majority with that of other libraries that use one. */
import type { ContenderId } from "../contenders/index.js"
import type { Scenario } from "../scenario.js"
import { noSlower } from "../scenario.js"
import { ofCycles } from "../support/samples.js"
import { contend } from "./contended.js"

const contenders: ReadonlyArray<ContenderId> = [
  "oursOnThree",
  "releasedOnThree",
  "oursOnTwoOfThree",
  "redlockOnThree",
  "redlockUniversalOnThree"
]

export const quorum = (quick: boolean): ReadonlyArray<Scenario> => [{
  title: "A free lock on three servers, acquired and released, one after the other",
  contenders,
  rounds: quick ? 2 : 5,
  warmups: 1,
  play: async (group) => {
    const times = quick ? 300 : 1_500
    return ofCycles(await group.run(1, { kind: "cycle", keys: ["free"], times }), times)
  },
  columns: [
    { figure: "speed", title: "a second" },
    { figure: "micros", title: "µs each" },
    { figure: "commands", title: "commands each" }
  ],
  targets: [noSlower("speed", "oursOnThree", "releasedOnThree")]
}, {
  title: "32 waiters in 4 processes on three servers, again and again, each holds for 1 ms",
  contenders,
  rounds: quick ? 2 : 4,
  warmups: 1,
  play: (group) => contend(group, { waiters: 32, holdMillis: 1, millis: quick ? 1_000 : 4_000 }),
  columns: [
    { figure: "speed", title: "a second" },
    { figure: "waitP50", title: "wait p50, ms" },
    { figure: "waitP99", title: "wait p99, ms" },
    { figure: "waitMax", title: "max, ms" },
    { figure: "fairness", title: "Jain index" },
    { figure: "commands", title: "commands an acquisition" }
  ],
  targets: [
    noSlower("speed", "oursOnThree", "releasedOnThree"),
    { figure: "waitP99", by: "oursOnThree", what: "ms, wait p99 in a quorum", atMost: 350 },
    { figure: "fairness", by: "oursOnThree", what: "Jain index in a quorum", atLeast: 0.99 },
    { figure: "commands", by: "oursOnThree", what: "commands a hold in a quorum", atMost: 12.5 },
    {
      figure: "speed",
      by: "oursOnTwoOfThree",
      of: "oursOnThree",
      what: "of the pace with all servers, with one dead",
      atLeast: 0.6
    }
  ]
}]
