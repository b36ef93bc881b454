import { Effect, Layer, ManagedRuntime } from "effect"
import { Dlock, Singleton } from "effect-dlock"

export const version = 0

const Report = Singleton.cron("report", "* * * * * *", Effect.sync(() => process.send(version)), {
  maxRun: Infinity,
  recover: false
})

await globalThis.runtime?.dispose()
globalThis.runtime = ManagedRuntime.make(Layer.provideMerge(Report, Dlock.layerRedis({ url: process.env.REDIS_URL })))
await globalThis.runtime.runPromise(Effect.void)
