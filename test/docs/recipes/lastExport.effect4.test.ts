/** What docs/monitoring.md advises for the OTLP exporter of a short script. */
import { Effect, Layer } from "effect"
import { Dlock } from "effect-dlock"
import { FetchHttpClient } from "effect/http"
import { OtlpMetrics, OtlpSerialization } from "effect/observability"
import { assert, it } from "vitest"
import { sharedRedis } from "../../support/needs.js"

it("The last export shows a closed layer only if the exporter is provided to it", async () => {
  let last = ""
  const collect: typeof fetch = async (_, request) => {
    last = await new Response(request?.body).text()
    return Response.json({})
  }
  const http = Layer.provide(FetchHttpClient.layer, Layer.succeed(FetchHttpClient.Fetch, collect))
  const exporter = OtlpMetrics.layer({ url: "http://127.0.0.1/v1/metrics", resource: { serviceName: "script" } }).pipe(
    Layer.provide([OtlpSerialization.layerJson, http])
  )
  const openLayersAfter = async (layer: Layer.Layer<Dlock.Dlock, unknown>) => {
    await Effect.runPromise(Effect.provide(Dlock.health, layer))
    return /"dlock_redis_layers".*?"asDouble":(\d+)/.exec(last)?.[1]
  }
  const dlock = Dlock.layerRedis(sharedRedis())
  assert.strictEqual(await openLayersAfter(Layer.provideMerge(exporter, dlock)), "1")
  assert.strictEqual(await openLayersAfter(Layer.provide(dlock, exporter)), "0")
})
