import * as OtelTracer from "@effect/opentelemetry/OtelTracer"
import { Layer } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"

// `layerGlobal` uses the OpenTelemetry SDK that your program has registered.
export const locks = DlockPromise.make(
  Layer.provideMerge(Dlock.layerRedis({ url: process.env["REDIS_URL"] }), OtelTracer.layerGlobal)
)
