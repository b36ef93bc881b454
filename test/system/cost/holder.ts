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
import { Dlock } from "../../../src/index.js"

export interface HolderOptions {
  readonly url: string
  readonly locks: number
  readonly ttlMillis: number
}

/** All fibers of the service and all timers of the process, between renewals. */
export interface HolderReport {
  readonly fibers: number
  readonly timers: number
}

const { locks, ttlMillis, url }: HolderOptions = JSON.parse(process.argv[2]!)

const crowd = TestEdition.crowd()

const resources = (): HolderReport => ({
  fibers: crowd.size(),
  timers: process.getActiveResourcesInfo().filter((type) => type === "Timeout").length
})

const runtime = ManagedRuntime.make(Layer.effect(
  Dlock.Dlock,
  crowd.watch(Effect.map(Layer.build(Dlock.layerRedis({ url, ttl: ttlMillis })), Context.get(Dlock.Dlock)))
))
const held = Effect.runSync(Scope.make("parallel"))
const keys = Array.from({ length: locks }, (_, i) => `held:${i}`)
const holdAll = Effect.forEach(keys, (key) => Dlock.lock(key), { concurrency: 256, discard: true })
await runtime.runPromise(crowd.watch(holdAll.pipe(Scope.provide(held))))
process.send!({ type: "holding" })
await once(process, "message")

// Renewals have fibers and timers while they are under way, which is most of the time on a slow machine. So the lowest
// count of a whole ttl is reported. A fiber or a timer per lock would show in every count.
const counts = [resources()]
for (const until = performance.now() + ttlMillis; performance.now() < until;) {
  await sleep(1)
  counts.push(resources())
}
const report: HolderReport = {
  fibers: Math.min(...counts.map(({ fibers }) => fibers)),
  timers: Math.min(...counts.map(({ timers }) => timers))
}
process.send!({ type: "report", report })
process.exitCode = 0
await runtime.runPromise(Scope.close(held, Exit.void))
await runtime.dispose()
process.disconnect?.()
