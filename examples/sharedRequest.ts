import { Effect, Schema } from "effect"
import { Dlock } from "effect-dlock"
import { HttpClient, HttpClientResponse } from "effect/http"

export const price = HttpClient.get("https://shop.example/prices/pro").pipe(
  Effect.flatMap(HttpClientResponse.filterStatusOk),
  Effect.flatMap(HttpClientResponse.schemaBodyJson(Schema.Struct({ cents: Schema.Number }))),
  Dlock.fanout("price:pro", { localErrors: true, maxRun: "10 seconds" })
)
