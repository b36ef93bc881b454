/** The guarantees of the lock modules, in any world. */
import { describe } from "@effect/vitest"
import type { World } from "../../support/processes.js"
import { cron } from "../cron/cron.suite.js"
import { rounds } from "../singleton/rounds.suite.js"
import { singleton } from "../singleton/singleton.suite.js"
import { acquiring } from "./acquiring.suite.js"
import { backgroundRelease } from "./backgroundRelease.suite.js"
import { bodies } from "./bodies.suite.js"
import { handingOver } from "./handingOver.suite.js"
import { holding } from "./holding.suite.js"
import { listing } from "./listing.suite.js"
import { multi } from "./multi.suite.js"
import { readWrite } from "./readWrite.suite.js"
import { reentrancy } from "./reentrancy.suite.js"
import { scopedLoss } from "./scopedLoss.suite.js"
import { semaphore } from "./semaphore.suite.js"

/** Most suites run concurrently: they mostly wait, and each test has its own keys. Listing many locks runs alone. */
export const locks = (world: World): void => {
  describe.concurrent("side by side", () => {
    acquiring(world)
    backgroundRelease(world)
    bodies(world)
    handingOver(world)
    holding(world)
    scopedLoss(world)
    multi(world)
    semaphore(world)
    readWrite(world)
    reentrancy(world)
    singleton(world)
    rounds(world)
    cron(world)
  })
  listing(world)
}
