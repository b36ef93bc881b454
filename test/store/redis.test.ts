import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { elapse } from "../support/elapse.js"
import { redisUrl } from "../support/needs.js"
import { redis } from "./backends.js"
import type { Backend } from "./clients.js"
import { restartIfSlow } from "./clients.js"
import { suite } from "./leases.suite.js"
import { withdrawing } from "./suites/withdrawing.suite.js"

const backend: Backend = {
  make: Effect.suspend(() => redis(redisUrl())),
  theorem: (name, body) => it.live(name, () => restartIfSlow(body())),
  elapse
}

describe.concurrent("side by side", () => {
  suite("Redis", backend.make, backend)
  describe("withdrawing", () => withdrawing(backend))
})
