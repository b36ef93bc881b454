/** "Spans" and "Tracing long-running work" of docs/monitoring.md, and the recipes that follow the latter. */
import * as OtelTracer from "@effect/opentelemetry/OtelTracer"
import { assert, describe, it } from "@effect/vitest"
import { context, trace } from "@opentelemetry/api"
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks"
import type { ReadableSpan } from "@opentelemetry/sdk-trace"
import { TracerProvider } from "@opentelemetry/sdk-trace"
import { Effect, Layer, Logger, ManagedRuntime } from "effect"
import { Dlock, DlockPromise, Singleton } from "effect-dlock"
import { TestClock } from "effect/testing"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { beforeEach, onTestFinished, vi } from "vitest"
import { spread } from "../../../examples/partitions.js"
import { lead } from "../../../examples/promiseLeader.js"
import { redisUrl } from "../../support/needs.js"

const started: Array<ReadableSpan> = []
const done = () => Promise.resolve()
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
trace.setGlobalTracerProvider(
  new TracerProvider({
    spanProcessors: [{ onStart: (span) => started.push(span), onEnd: () => {}, forceFlush: done, shutdown: done }]
  })
)
beforeEach(() => void (started.length = 0))

const url = redisUrl()
const named = (name: string) => started.filter((span) => span.name === name)
const tracesOf = (name: string) => new Set(named(name).map((span) => span.spanContext().traceId)).size
const linesInOpenSpans = () => started.filter(({ ended }) => !ended).flatMap(({ events }) => events).length

describe("endless work", () => {
  const work = Effect.log("between steps").pipe(
    Effect.andThen(Effect.withSpan(Effect.log("in a step"), "step")),
    Effect.andThen(Effect.sleep("1 second")),
    Effect.forever
  )
  const forThreeSteps = (program: Effect.Effect<unknown, unknown, Dlock.Dlock>, check: () => void) =>
    Effect.forkChild(program).pipe(
      Effect.andThen(TestClock.adjust("2500 millis")),
      Effect.map(check),
      Effect.provide([Dlock.layerMemory, OtelTracer.layerGlobal, Logger.layer([Logger.tracerLogger])])
    )

  it.effect("Directly under a lock, it is one trace, and its log lines pile up", () =>
    forThreeSteps(Dlock.withLock(work, "key"), () => {
      assert.deepStrictEqual([tracesOf("step"), linesInOpenSpans()], [1, 3])
    }))

  it.effect("partitions: each step is a trace, no log line piles up, and no open span gains children", () =>
    forThreeSteps(spread("orders", 1, () => work), () => {
      assert.deepStrictEqual([tracesOf("step"), linesInOpenSpans()], [3, 0])
      const children = started.filter(({ parentSpanContext }) => parentSpanContext !== undefined)
      assert.sameMembers(children.map(({ name }) => name), ["Dlock.wait", "Dlock.hold"])
    }))

  it.for([[false, 1], [true, 3]] as const)(
    "With `root` %s, three rounds of a leader that a traced request has started are in %i traces",
    async ([root, traces]) => {
      const tracer = trace.getTracer("shop")
      // Like the instrumentation of ioredis, this needs an active span.
      const command = Effect.sync(() => trace.getActiveSpan()?.isRecording() && tracer.startSpan("command").end())
      const rounds = Effect.repeat(Effect.withSpan(command, "round", { root }), { times: 2 })
      const runtime = ManagedRuntime.make(
        Singleton.layer("leader", rounds).pipe(Layer.provide(Dlock.layerMemory), Layer.provide(OtelTracer.layerGlobal))
      )
      onTestFinished(() => runtime.dispose())
      await tracer.startActiveSpan("request", () => runtime.runPromise(Effect.void))
      await vi.waitUntil(() => named("command").length === 3, 20_000)
      assert.deepStrictEqual([tracesOf("round"), tracesOf("command")], [traces, traces])
    }
  )

  it("promiseLeader: each step is a trace, even if a span was active at the start", async () => {
    const layer = Dlock.layerRedis({ url, prefix: randomUUID() })
    await using locks = DlockPromise.make(Layer.provideMerge(layer, OtelTracer.layerGlobal))
    const tracer = trace.getTracer("shop")
    const run = async () => {
      for (const key of ["a", "b", "c"]) await locks.withLock(key, () => tracer.startSpan("step").end())
      await new Promise(() => {})
    }
    const leader = tracer.startActiveSpan("main", () => lead(locks, "consumer", () => ({ run, close: done })))
    await vi.waitUntil(() => named("step").length === 3, 20_000)
    const seen = [tracesOf("step"), tracesOf("Dlock.withLock"), linesInOpenSpans()]
    await leader.stop()
    assert.deepStrictEqual(seen, [3, 3, 0])
  })
})

it("The span of a promise `acquire` is named Dlock.withLock, and lasts until the release", async () => {
  await using locks = DlockPromise.make(Layer.provideMerge(Dlock.layerMemory, OtelTracer.layerGlobal))
  const lock = await locks.acquire("key")
  const before = named("Dlock.withLock").map(({ ended }) => ended)
  await lock.release()
  assert.deepStrictEqual([before, named("Dlock.withLock").map(({ ended }) => ended)], [[false], [true]])
})

it("exportSpans: a collector receives the spans of a call", async () => {
  let received = ""
  const collector = createServer(async (request, response) => {
    received += await text(request)
    response.end("{}")
  }).listen(0, "127.0.0.1")
  onTestFinished(() => void collector.close())
  await once(collector, "listening")
  const address = collector.address()
  assert(typeof address === "object" && address !== null)
  vi.stubEnv("TRACES_URL", `http://127.0.0.1:${address.port}/v1/traces`).stubEnv("REDIS_URL", url)
  onTestFinished(() => void vi.unstubAllEnvs())
  const { DlockLive } = await import("../../../examples/exportSpans.js")
  const key = randomUUID()
  await Effect.runPromise(Effect.provide(Dlock.withLock(Effect.void, key), DlockLive))
  for (const part of ["shop", "Dlock.withLock", "Dlock.wait", "Dlock.hold", key]) assert.include(received, `"${part}"`)
})
