import { Layer } from "effect"
import { Dlock } from "effect-dlock"
import { FetchHttpClient } from "effect/http"
import { OtlpSerialization, OtlpTracer } from "effect/observability"

const TracerLive = OtlpTracer.layer({
  url: process.env["TRACES_URL"] ?? "http://localhost:4318/v1/traces",
  resource: { serviceName: "shop" }
}).pipe(Layer.provide([OtlpSerialization.layerJson, FetchHttpClient.layer]))

// With `provideMerge`, the tracer also reaches the code that calls the library.
export const DlockLive = Dlock.layerRedis({ url: process.env["REDIS_URL"] }).pipe(Layer.provideMerge(TracerLive))
