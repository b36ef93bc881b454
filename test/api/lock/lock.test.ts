import { memory, redis } from "../../support/processes.js"
import { locks } from "./suites.js"

for (const world of [memory, redis]) locks(world)
