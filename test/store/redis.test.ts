import { describe, it } from "@effect/vitest"
import { inject } from "vitest"
import { elapse } from "../support/elapse.js"
import { redis } from "./backends.js"
import { suite } from "./leases.suite.js"
import { restartIfSlow } from "./world.js"

describe.concurrent("side by side", () =>
  suite("Redis", redis(inject("redisUrl")), {
    theorem: (name, body) => it.live(name, () => restartIfSlow(body())),
    elapse
  }))
