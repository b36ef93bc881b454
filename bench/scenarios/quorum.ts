/** Three independent servers. Compares the cost of a majority with that of other libraries that use one. */
import type { ContenderId } from "../contenders/index.js"
import type { Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group } from "../support/group.js"
import { contend, turnColumns } from "./contended.js"
import { cycle } from "./free.js"

const contenders: ReadonlyArray<ContenderId> = ["oursOnThree", "redlockOnThree", "redlockUniversalOnThree"]

const warmUp = (group: Group) => cycle(group, "local", "cycle", 1, 1_500)

export const quorum: ReadonlyArray<Scenario> = [{
  title: titled("An uncontended lock on three servers", "network"),
  contenders,
  rounds: 5,
  warmUp,
  play: (group) => cycle(group, "network", "cycle", 1),
  columns: [
    { figure: "speed", title: "locks per second" },
    { figure: "latency", title: "latency (ms)" },
    { figure: "commands", title: "commands per lock" }
  ]
}, {
  title: titled("Contention on three servers: 32 waiters in 4 processes take turns", "network"),
  contenders,
  rounds: 3,
  play: (group) => contend(group, "network", { millis: 1_500 }),
  columns: turnColumns
}]
