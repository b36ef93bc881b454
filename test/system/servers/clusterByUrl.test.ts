/** The manual's advice for an instance that has the URL of a cluster. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { vi } from "vitest"
import { DlockPromise } from "../../../src/index.js"
import { proxyTo, test } from "../../support/faults.js"
import { oneEndpoint } from "./topologies.js"

const host = "127.0.0.1"

test("`natMap` in the `redis` option translates the address that a server announces", () =>
  Effect.gen(function*() {
    const server = yield* oneEndpoint
    const proxy = yield* proxyTo(server)
    const natMap = { [`${host}:${server.port}`]: { host, port: proxy.port } }
    yield* Effect.promise(async () => {
      await using locks = DlockPromise.make({ url: `redis+cluster://${host}:${server.port}`, redis: { natMap } })
      await locks.withLock("k", () => assert.isAbove(proxy.connections(), 0))
    })
  }))

test("After the first call, a fake clock can be advanced by a fixed time, although a timer always remains", () =>
  Effect.flatMap(oneEndpoint, ({ port }) =>
    Effect.promise(async () => {
      await using locks = DlockPromise.make({ url: `redis+cluster://${host}:${port}` })
      await locks.withLock("k", () => {})
      vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date", "hrtime"] })
      try {
        await locks.withLock("k", () => {})
        await vi.advanceTimersByTimeAsync(1_000)
        assert.isAbove(vi.getTimerCount(), 0)
        assert.strictEqual(await locks.withLock("k", () => "done"), "done")
      } finally {
        vi.useRealTimers()
      }
    })))
