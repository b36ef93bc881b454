/** Prometheus takes the label `instance` of a metric that arrives over OTLP from `service.instance.id`. */
import { assert, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { FetchHttpClient } from "effect/http"
import { OtlpMetrics, OtlpSerialization } from "effect/observability"

/** What a process with these resource attributes sends to its collector. */
const exported = Effect.fnUntraced(function*(attributes: Record<string, string>) {
  let sent = ""
  const collect: typeof fetch = async (_, request) => {
    sent += await new Response(request?.body).text()
    return Response.json({})
  }
  const resource = { serviceName: "shop", attributes }
  const MetricsLive = OtlpMetrics.layer({ url: "http://collector.invalid", resource, shutdownTimeout: "1 minute" })
    .pipe(
      Layer.provide([OtlpSerialization.layerJson, FetchHttpClient.layer]),
      Layer.provide(Layer.succeed(FetchHttpClient.Fetch, collect))
    )
  yield* Effect.provide(Dlock.withLock(Effect.void, "k"), [Dlock.layerMemory, MetricsLive])
  assert.include(sent, "dlock_held")
  return sent
})

it.live("Effect's exporter sends `service.instance.id` only if you set it", () =>
  Effect.gen(function*() {
    assert.notInclude(yield* exported({}), "service.instance.id")
    assert.include(yield* exported({ "service.instance.id": "shop-1" }), "shop-1")
  }))
