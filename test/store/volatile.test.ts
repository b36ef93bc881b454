/** The contract of the store on a Redis whose policy makes scripts pin (R86, pins). */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { elapse } from "../support/elapse.js"
import type { RedisServer } from "../support/redisServer.js"
import { startRedis } from "../support/redisServer.js"
import { commandCounts } from "../support/redisSpy.js"
import { redis } from "./backends.js"
import type { Backend } from "./clients.js"
import { restartIfSlow } from "./clients.js"
import { suite } from "./leases.suite.js"
import { withdrawing } from "./suites/withdrawing.suite.js"

let server: RedisServer

beforeAll(async () => {
  server = await startRedis({ args: ["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"] })
})

afterAll(async () => {
  const { persist } = await commandCounts(server.url).finally(() => server.stop())
  assert.isDefined(persist, "the scripts have pinned nothing")
})

const backend: Backend = {
  make: Effect.suspend(() => redis(server.url)),
  theorem: (name, body) => it.live(name, () => restartIfSlow(body())),
  elapse
}

describe.concurrent("side by side", () => {
  suite("Redis under volatile-lru", backend.make, backend)
  describe("withdrawing", () => withdrawing(backend))
})
