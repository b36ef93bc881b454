import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { elapse } from "../../support/elapse.js"
import { redisUrl } from "../../support/needs.js"
import { memory, redis } from "../backends.js"
import { restartIfSlow } from "../clients.js"
import { suite } from "./flights.suite.js"

suite("memory", memory, {
  theorem: (name, body) => it.effect(name, body),
  elapse: (millis) => TestClock.adjust(millis)
})

describe.concurrent("side by side", () =>
  suite("Redis", Effect.suspend(() => redis(redisUrl())), {
    theorem: (name, body) => it.live(name, () => restartIfSlow(body())),
    elapse
  }))
