import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { elapse } from "../support/elapse.js"
import { redisUrl } from "../support/needs.js"
import { redis } from "./backends.js"
import { suite } from "./leases.suite.js"
import { restartIfSlow } from "./world.js"

describe.concurrent("side by side", () =>
  suite("Redis", Effect.suspend(() => redis(redisUrl())), {
    theorem: (name, body) => it.live(name, () => restartIfSlow(body())),
    elapse
  }))
