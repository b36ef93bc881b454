/** The guarantees of shared jobs, in any world. */
import type { World } from "../../support/processes.js"
import { caching } from "./caching.suite.js"
import { cancelling } from "./cancelling.suite.js"
import { jobs } from "./jobs.suite.js"
import { leading } from "./leading.suite.js"
import { limits } from "./limits.suite.js"
import { localErrors } from "./localErrors.suite.js"
import { sharing } from "./sharing.suite.js"
import { streams } from "./streams.suite.js"
import { values } from "./values.suite.js"

export const fanout = (world: World): void => {
  sharing(world)
  values(world)
  leading(world)
  jobs(world)
  caching(world)
  cancelling(world)
  limits(world)
  streams(world)
  localErrors(world)
}
