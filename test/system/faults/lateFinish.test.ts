/** `keep` and `stale` count from the end of the job, however late its outcome reaches Redis. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Fanout } from "../../../src/index.js"
import { makeJob } from "../../api/fanout/sharing.suite.js"
import { proxyTo, redis, serve, slack, test } from "../../support/faults.js"
import type { Proxy } from "../../support/proxy.js"
import { until } from "../../support/until.js"

interface Fault {
  readonly begin: (proxy: Proxy) => void
  readonly end: (proxy: Proxy) => void
}

const faults: Record<string, Fault> = {
  down: {
    begin: (proxy) => {
      proxy.refuse()
      proxy.killAll()
    },
    end: (proxy) => proxy.accept()
  },
  "silent and delivers late": { begin: (proxy) => proxy.stall(), end: (proxy) => proxy.heal({ deliver: true }) },
  "silent and is replaced": { begin: (proxy) => proxy.stall(), end: (proxy) => proxy.heal({ leaveDead: true }) }
}

const outageMillis = 2_500

/** Ends a job at the start of an outage, and returns when Redis has its outcome. `ask` calls in another process. */
const finishLate = (fault: Fault, options: Pick<Fanout.Options, "keep" | "stale">) =>
  Effect.gen(function*() {
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    // The lease and the command outlast the outage, so that Redis accepts the outcome.
    const { dlock: far } = yield* serve(proxy.url, { ttl: "1 minute", commandTimeout: "30 seconds" })
    const { dlock: near } = yield* serve(server.url)
    const job = makeJob<string>()
    const leader = yield* Effect.forkChild(far.fanout("id", job.effect, options))
    yield* job.started
    const follower = yield* Effect.forkChild(near.fanout("id", Effect.succeed("own"), options))
    yield* until(() => Effect.runPromise(near.inspect("id", "flight")), ({ followers }) => followers === 1)
    fault.begin(proxy)
    yield* Deferred.succeed(job.outcome, "old")
    const endedAt = performance.now()
    yield* Effect.sleep(outageMillis)
    fault.end(proxy)
    // Those who waited for the outcome get it, whatever its age.
    assert.deepStrictEqual([yield* Fiber.join(leader), yield* Fiber.join(follower)], ["old", "old"])
    return {
      ask: near.fanout("id", Effect.succeed("new"), options),
      untilAge: (millis: number) => Effect.suspend(() => Effect.sleep(endedAt + millis - performance.now()))
    }
  })

describe.concurrent.each(Object.entries(faults))("a job that ends while the connection is %s", (_, fault) => {
  test("Its result is not served if `keep` and `stale` have passed before it arrives", () =>
    Effect.gen(function*() {
      const { ask } = yield* finishLate(fault, { keep: 1_000, stale: 1_000 })
      assert.strictEqual(yield* ask, "new")
    }))

  for (const options of [{ keep: 8_000 }, { keep: 1_000, stale: 7_000 }]) {
    test(`Its result is served for the rest of its time, and no longer: ${Object.keys(options)}`, () =>
      Effect.gen(function*() {
        // Two runs, because a call that gets a stale result replaces it.
        const [early, late] = yield* Effect.all([
          Effect.flatMap(finishLate(fault, options), ({ ask }) => ask),
          Effect.flatMap(
            finishLate(fault, options),
            ({ ask, untilAge }) => Effect.andThen(untilAge(8_000 + slack), ask)
          )
        ], { concurrency: 2 })
        assert.deepStrictEqual([early, late], ["old", "new"])
      }))
  }
})
