/** The tracing example of docs/monitoring.md, in a program that has registered the SDK of OpenTelemetry. */
import { assert, it } from "@effect/vitest"
import { context, SpanStatusCode, trace } from "@opentelemetry/api"
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks"
import type { ReadableSpan } from "@opentelemetry/sdk-trace"
import { TracerProvider } from "@opentelemetry/sdk-trace"
import { randomUUID } from "node:crypto"
import { afterAll, beforeEach, expect, vi } from "vitest"
import { redisUrl } from "../../support/needs.js"

const ended: Array<ReadableSpan> = []
const started: Array<string> = []
const done = () => Promise.resolve()
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
trace.setGlobalTracerProvider(
  new TracerProvider({
    spanProcessors: [{
      onStart: ({ name }) => started.push(name),
      onEnd: (span) => ended.push(span),
      forceFlush: done,
      shutdown: done
    }]
  })
)
vi.stubEnv("REDIS_URL", redisUrl())
const { locks } = await import("../../../examples/tracing.js")
afterAll(() => locks.close())
beforeEach(() => {
  started.length = ended.length = 0
})

it("The spans of a call are children of its request's span, even if another request hands over the lock", async () => {
  const tracer = trace.getTracer("shop")
  const key = randomUUID()
  const bothHaveAsked = () => assert.lengthOf(started.filter((name) => name === "Dlock.wait"), 2)
  const request = (name: string) =>
    tracer.startActiveSpan(name, async (span) => {
      await locks.withLock(key, async () => {
        await vi.waitFor(bothHaveAsked, { timeout: 25_000 })
        tracer.startSpan(`job of ${name}`).end()
      })
      span.end()
    })
  await Promise.all([request("a"), request("b")])

  const pathOf = ({ name, parentSpanContext }: ReadableSpan): string => {
    const parent = ended.find((span) => span.spanContext().spanId === parentSpanContext?.spanId)
    return parent === undefined ? name : `${pathOf(parent)} > ${name}`
  }
  assert.sameMembers(
    ended.map(pathOf),
    ["a", "b"].flatMap((name) => [
      name,
      `${name} > Dlock.withLock`,
      `${name} > Dlock.withLock > Dlock.wait`,
      `${name} > Dlock.withLock > Dlock.hold`,
      // A job runs in the async context of its caller.
      `${name} > job of ${name}`
    ])
  )
  const calls = ended.filter(({ name }) => name === "Dlock.withLock")
  assert.deepStrictEqual(calls.map(({ attributes }) => attributes["dlock.key"]), [key, key])
})

it("A job that throws rejects with its own error, ends its spans as failed, and frees the key", async () => {
  const [key, error] = [randomUUID(), new Error("out of order")]
  await expect(locks.withLock(key, () => Promise.reject(error))).rejects.toBe(error)
  assert.sameMembers(ended.map(({ name }) => name), started)
  const failed = ended.filter(({ status }) => status.code === SpanStatusCode.ERROR)
  assert.sameMembers(failed.map(({ name }) => name), ["Dlock.withLock", "Dlock.hold"])
  assert.strictEqual((await locks.inspect(key)).used, 0)
})
