/** A leader of either API. After the message "hang", its round and the clean-up never end. "stop" shuts it down. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"

const [api, url] = process.argv.slice(2)
const options = { every: 50, maxRun: "2 seconds", ttl: "2 seconds" } as const

let hangs = false
const query = () => new Promise((resolve) => hangs || resolve(process.send?.("round")))

const withPromises = () => {
  const locks = DlockPromise.make({ url })
  locks.leader("outbox", query, options)
  return () => locks.close()
}

const withEffect = () => {
  const round = Effect.ensuring(Effect.promise(query), Effect.promise(query))
  const runtime = ManagedRuntime.make(
    Layer.provide(Singleton.layer("outbox", round, options), Dlock.layerRedis({ url }))
  )
  runtime.runFork(Effect.void)
  return () => runtime.dispose()
}

const close = api === "promises" ? withPromises() : withEffect()

process.on("message", (message) => {
  if (message === "hang") hangs = true
  else void close().then(() => process.disconnect?.())
})
