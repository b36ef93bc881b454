import { Effect, Schema } from "effect"
import { Dlock } from "effect-dlock"
import { HttpClient, HttpClientResponse } from "effect/http"

export const price = HttpClient.get("https://shop.example/prices/pro").pipe(
  Effect.flatMap(HttpClientResponse.filterStatusOk),
  Effect.flatMap(HttpClientResponse.schemaBodyJson(Schema.Struct({ cents: Schema.Number }))),
  Effect.timeout("1 second"), // ends the run of a sick process, so that the others can send their own requests
  Dlock.fanout("price:pro", { localErrors: true, maxRun: "10 seconds" }),
  Effect.timeout("3 seconds") // leaves time for both runs
)
