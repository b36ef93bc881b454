/**
 * A process that holds many locks and measures their cost. Its argument is `HolderOptions` as JSON. It sends `{ type:
 * "holding" }`, waits for the message "report", and replies `{ type: "report" }` with a `HolderReport`.
 */
import * as TestEdition from "#test-edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import { once } from "node:events"
import { setTimeout as sleep } from "node:timers/promises"
import { Dlock } from "../../src/index.js"
import { collectGarbage } from "../support/garbage.js"

export interface HolderOptions {
  readonly url: string
  readonly locks: number
  readonly ttlMillis: number
}

/** The increase over the baseline, when the service was warm and held nothing. */
export interface HolderReport {
  readonly fibers: number
  readonly timers: number
}

const { locks, ttlMillis, url }: HolderOptions = JSON.parse(process.argv[2]!)

const crowd = TestEdition.crowd()

/** Counts after a short pause, so that work that has just ended can be collected. */
const resources = async () => {
  await sleep(50)
  for (let i = 0; i < 3; i++) collectGarbage()
  return {
    fibers: crowd.size(),
    timers: process.getActiveResourcesInfo().filter((type) => type === "Timeout").length
  }
}

const runtime = ManagedRuntime.make(Layer.effect(
  Dlock.Dlock,
  crowd.watch(Effect.map(Layer.build(Dlock.layerRedis({ url, ttl: ttlMillis })), Context.get(Dlock.Dlock)))
))
const hold = (name: string, count: number, scope: Scope.Scope) =>
  Effect.forEach(Array.from({ length: count }, (_, i) => i), (i) => Dlock.lock(`${name}:${i}`), {
    concurrency: 256,
    discard: true
  }).pipe(Scope.provide(scope))
const makeScope = () => Effect.runSync(Scope.make("parallel"))

const warm = makeScope()
await runtime.runPromise(crowd.watch(hold("warm", 1_000, warm)))
await runtime.runPromise(Scope.close(warm, Exit.void))
const before = await resources()

const held = makeScope()
await runtime.runPromise(crowd.watch(hold("held", locks, held)))
process.send!({ type: "holding" })
await once(process, "message")
// During a renewal each command has a fiber, so the lowest sample counts. A fiber per lock would show in every sample.
const looks = [await resources()]
// On a slow machine, renewals take most of the time.
const isIdle = ({ fibers }: HolderReport) => fibers <= before.fibers + 2
while (looks.length < 8 || (looks.length < 40 && !looks.some(isIdle))) looks.push(await resources())
const report: HolderReport = {
  fibers: Math.min(...looks.map(({ fibers }) => fibers)) - before.fibers,
  timers: Math.min(...looks.map(({ timers }) => timers)) - before.timers
}
process.send!({ type: "report", report })
process.exitCode = 0
await runtime.runPromise(Scope.close(held, Exit.void))
await runtime.dispose()
process.disconnect()
