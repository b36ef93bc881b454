/** The listings of docs/cron-in-depth.md with which a script waits for its `rerun`, and works during a pause. */
import * as Effect from "effect/Effect"
import { expect, it } from "vitest"
import { dueTick } from "../../support/dueTick.js"
import { until } from "../../support/until.js"
import { listingsOf } from "../listings.js"
import { prepare, redisFor } from "../running.js"

const listingWith = (name: string) => listingsOf("docs/cron-in-depth.md").find((listing) => listing.includes(name))!

/** The rerun is attempt 2, and fails. Its retry succeeds. */
const caller = `await using locks = DlockPromise.make({ url })
locks.cron("report", (await locks.listCrons())[0].schedule, async ({ attempt, signal }) => {
  await new Promise((resolve) => setTimeout(resolve, 100))
  signal.throwIfAborted()
  if (attempt === 2) throw new Error("down")
}, { maxRun: "1 minute", recover: false, retry: { times: 1, delay: 1000 } })
console.log("ended as", await listing.rerunAndWait(locks, "report"))`

/** The script begins while a run is in progress, which must end before its work. */
const pauser = `await using locks = DlockPromise.make({ url })
const started = Promise.withResolvers()
let isRunning = false
locks.cron("report", (await locks.listCrons())[0].schedule, async () => {
  isRunning = true
  started.resolve()
  while ((await locks.inspect("report")).waiting === 0) await new Promise((resolve) => setTimeout(resolve, 20))
  isRunning = false
}, { maxRun: "1 minute", recover: false })
await started.promise
const isPaused = async () => (await locks.listCrons())[0].pausedUntil !== undefined
await listing.whilePaused(locks, "report", async () => console.log("during", { isRunning, isPaused: await isPaused() }))
console.log("after", { isPaused: await isPaused() })`

const start = prepare({
  script: { code: listingWith("rerunAndWait"), caller },
  pauser: { code: listingWith("whilePaused"), caller: pauser }
})

it("A script waits for its rerun, and for the retry that follows", async (context) => {
  const redis = await redisFor(context)
  const failed = (tick: number) => ({ tick, next: tick + 86_400_000, state: "Failed", attempt: 1 } as const)
  await Effect.runPromise(dueTick(redis, "report", failed))
  const { output } = start("script", { redis }, context)
  expect(await Effect.runPromise(until(output, (text) => text.includes("ended as")))).toContain("ended as Succeeded")
})

it("A script works in a pause, once the run in progress has ended", async (context) => {
  const redis = await redisFor(context)
  const due = (tick: number) => ({ tick, next: tick + 86_400_000, state: "Stopped", attempt: 0 } as const)
  await Effect.runPromise(dueTick(redis, "report", due))
  const { exited, output } = start("pauser", { redis }, context)
  expect(await exited, output()).toEqual({ code: 0, signal: null })
  expect(output()).toMatch(/during \{ isRunning: false, isPaused: true \}\n.*after \{ isPaused: false \}/s)
})
