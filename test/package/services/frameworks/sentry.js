// Prints all that Sentry would send for a cached result. With the argument `ignore`, it follows docs/monitoring.md.
import * as Sentry from "@sentry/node"

Sentry.init({
  dsn: "http://key@127.0.0.1/1",
  tracesSampleRate: 1,
  ignoreSpans: process.argv.includes("ignore") ? [/^eval(sha)? /] : [],
  transport: () => ({ send: async (envelope) => (console.log(JSON.stringify(envelope)), {}), flush: async () => true })
})
const { DlockPromise } = await import("effect-dlock")
const locks = DlockPromise.make({ url: process.env.REDIS_URL })
await Sentry.startSpan({ name: "checkout" }, () => locks.fanout(`${process.pid}`, () => "private", { keep: 5_000 }))
await locks.close()
await Sentry.close()
