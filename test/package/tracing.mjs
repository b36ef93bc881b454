// Traces endless work on Effect 3 with the real OpenTelemetry SDK, and prints what it saw. The argument says how.
import * as OtlpLogger from "@effect/opentelemetry/OtlpLogger"
import * as OtlpSerialization from "@effect/opentelemetry/OtlpSerialization"
import * as Resource from "@effect/opentelemetry/Resource"
import * as OtelTracer from "@effect/opentelemetry/Tracer"
import { HttpClient, HttpClientResponse } from "@effect/platform"
import { context, trace } from "@opentelemetry/api"
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks"
import { BasicTracerProvider } from "@opentelemetry/sdk-trace-base"
import { Context, Deferred, Effect, Layer, Logger, Tracer } from "effect"
import { Dlock, Singleton } from "effect-dlock"

const started = []
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
trace.setGlobalTracerProvider(
  new BasicTracerProvider({ spanProcessors: [{ onStart: (span) => started.push(span), onEnd: () => {} }] })
)

const records = []
const collector = HttpClient.make((request) => {
  const { resourceLogs } = JSON.parse(new TextDecoder().decode(request.body.body))
  records.push(...resourceLogs.flatMap(({ scopeLogs }) => scopeLogs).flatMap(({ logRecords }) => logRecords))
  return Effect.succeed(HttpClientResponse.fromWeb(request, new Response("{}")))
})

const resource = { serviceName: "shop" }
const TelemetryLive = Layer.mergeAll(
  Layer.provide(OtelTracer.layerGlobal, Resource.layer(resource)),
  OtlpLogger.layer({ url: "http://collector.test", resource, replaceLogger: Logger.defaultLogger })
).pipe(Layer.provide([OtlpSerialization.layerJson, Layer.succeed(HttpClient.HttpClient, collector)]))

const threeSteps = (options) =>
  Effect.log("between steps").pipe(
    // The timer carries the active span of OpenTelemetry out of the step.
    Effect.andThen(Effect.withSpan(Effect.andThen(Effect.log("in a step"), Effect.sleep(1)), "step", options)),
    Effect.repeatN(2),
    Effect.map(() => ({
      linesInOpenSpans: started.filter(({ ended }) => !ended).flatMap(({ events }) => events).length
    }))
  )

const underLock = (work) =>
  work.pipe(
    Effect.withSpan("endless", { root: true, context: Context.make(Tracer.DisablePropagation, true) }),
    Dlock.withLock("key")
  )

const asLeader = (work) =>
  Effect.flatMap(
    Deferred.make(),
    (done) => Effect.scoped(Effect.andThen(Layer.build(Singleton.layer("key", Effect.intoDeferred(work, done))), done))
  )

/** As an instrumented library does. The effect's own spans leave an active span behind. */
const stepsOfSdk = Effect.gen(function*() {
  for (let step = 0; step < 3; step++) {
    yield* Effect.withSpan(Effect.sleep(1), "before")
    yield* Effect.sync(() => trace.getTracer("library").startSpan("step").end())
  }
})

const programs = {
  leader: asLeader(Effect.andThen(OtelTracer.currentOtelSpan, threeSteps())),
  leaderWithSdk: asLeader(stepsOfSdk),
  leaderInFn: asLeader(
    Effect.fn(function*() {
      yield* stepsOfSdk
    })()
  ),
  lock: underLock(threeSteps()),
  lockWithRoots: underLock(threeSteps({ root: true }))
}

const seen = await Effect.runPromise(
  programs[process.argv[2]].pipe(Effect.provide(Dlock.layerMemory), Effect.provide(TelemetryLive))
)
const steps = started.filter(({ name }) => name === "step")
const invalid = records.filter(({ traceId }) => !/^[\da-f]{32}$/.test(traceId))
console.log(JSON.stringify({
  ...seen,
  roots: steps.filter(({ parentSpanContext }) => parentSpanContext === undefined).length,
  lines: records.length,
  invalidIds: [...new Set(invalid.map(({ body, traceId }) => `${body.stringValue}: ${traceId}`))]
}))
