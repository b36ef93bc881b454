import { describe } from "@effect/vitest"
import { memory, redis } from "../../support/processes.js"
import { fanout } from "./suites.js"

fanout(memory)
describe.concurrent("side by side", () => fanout(redis))
