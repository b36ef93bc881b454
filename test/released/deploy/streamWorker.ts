/**
 * One caller of the shared job "id", through `fanoutStream` or a plain `fanout`. Its job has the parts of its options, or
 * else those that its parent sends. On SIGTERM it closes its instance, which gives a stream no time to finish.
 */
import { on } from "node:events"
import { DlockPromise } from "../../../src/index.js"

const [role, options = ""] = process.argv.slice(2)
const { parts, ttl, url }: { parts?: Array<string>; ttl: number; url: string } = JSON.parse(options)

const send = (message: object): void => void process.send!(message)

async function* source({ signal }: DlockPromise.FanoutContext): AsyncGenerator<string, void> {
  if (parts !== undefined) return yield* parts
  const orders = on(process, "message", { signal })
  send({ type: "leads" })
  for await (const [part] of orders) {
    if (part === "end") return
    yield part
  }
}

const locks = DlockPromise.make(role === "stream" ? { url, ttl, drainTimeout: 100 } : { url, ttl })
process.once("SIGTERM", () => void locks.close().then(() => process.exit()))
// The channel to the parent keeps the process alive.
process.on("message", () => {})
send({ type: "ready" })

const call = role === "stream"
  ? Array.fromAsync(locks.fanoutStream("id", source))
  : locks.fanout("id", (context) => Array.fromAsync(source(context)))
send({ type: "got", result: await call.catch(String) })
