/** The listing of docs/cron.md with which a script waits for its `rerun`. */
import * as Effect from "effect/Effect"
import { expect, it } from "vitest"
import { dueTick } from "../../support/dueTick.js"
import { until } from "../../support/until.js"
import { listingsOf } from "../listings.js"
import { prepare, redisFor } from "../running.js"

const code = listingsOf("docs/cron.md").find((listing) => listing.includes("rerunAndWait"))!

/** The rerun is attempt 2, and fails. Its retry succeeds. */
const caller = `await using locks = DlockPromise.make({ url })
locks.cron("report", (await locks.listCrons())[0].schedule, async ({ attempt, signal }) => {
  await new Promise((resolve) => setTimeout(resolve, 100))
  signal.throwIfAborted()
  if (attempt === 2) throw new Error("down")
}, { maxRun: "1 minute", recover: false, retry: { times: 1, delay: 1000 } })
console.log("ended as", await listing.rerunAndWait(locks, "report"))`

const start = prepare({ script: { code, caller } })

it("A script waits for its rerun, and for the retry that follows", async (context) => {
  const redis = await redisFor(context)
  const failed = (tick: number) => ({ tick, next: tick + 86_400_000, state: "Failed", attempt: 1 } as const)
  await Effect.runPromise(dueTick(redis, "report", failed))
  const { output } = start("script", { redis }, context)
  expect(await Effect.runPromise(until(output, (text) => text.includes("ended as")))).toContain("ended as Succeeded")
})
