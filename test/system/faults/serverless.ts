/** A simulated serverless platform, which runs a listing of docs/serverless.md and freezes after each invocation. */
import { AsyncLocalStorage } from "node:async_hooks"
import { setTimeout } from "node:timers/promises"

export interface Invocation {
  /** How long the upstream takes. */
  readonly millis: number
  /** Whether the function freezes without waiting for leftover work, as it does without `waitUntil`. */
  readonly ignoresWork?: boolean
  /** For Lambda: how long the job takes to stop, and the function's time limit. */
  readonly stopMillis?: number
  readonly limitMillis?: number
}

const vercel = async () => {
  const request = new AsyncLocalStorage<{ readonly waitUntil: (work: Promise<unknown>) => void }>()
  // This is how the platform hands its request to the package `@vercel/functions`.
  Reflect.set(globalThis, Symbol.for("@vercel/request-context"), { get: () => request.getStore() })
  const { GET } = await import("../../../examples/vercel.js")
  return async ({ ignoresWork, millis }: Invocation) => {
    globalThis.fetch = (_, init) => setTimeout(millis, Response.json("function"), { signal: init!.signal! })
    const pending: Array<Promise<unknown>> = []
    const response = request.run({ waitUntil: (work) => void pending.push(work) }, GET)
    return response.then((response) => response.json()).finally(() => ignoresWork || Promise.all(pending))
  }
}

const lambda = async () => {
  const { finishing, handler: charge, locks } = await import("../../../examples/lambda.js")
  await charge("42", { getRemainingTimeInMillis: () => 3_000 })
  const handler = ({ millis, stopMillis = 0 }: Invocation) =>
    locks.fanout(
      "price",
      ({ signal }) => setTimeout(millis, "function", { signal }).finally(() => setTimeout(stopMillis)),
      { maxRun: Infinity, signal: millis > 0 ? AbortSignal.timeout(500) : undefined }
    )
  return (invocation: Invocation) => {
    const endsAt = performance.now() + (invocation.limitMillis ?? 60_000)
    const context = { getRemainingTimeInMillis: () => endsAt - performance.now() }
    return invocation.ignoresWork ? handler(invocation) : finishing(handler)(invocation, context)
  }
}

const invoke = await (process.argv[2] === "vercel" ? vercel() : lambda())

process.on("message", (invocation: Invocation) => {
  void invoke(invocation).catch((error: Error) => error.name).then((result) =>
    process.send!({ result }, () => process.kill(process.pid, "SIGSTOP"))
  )
})
process.send!("ready")
