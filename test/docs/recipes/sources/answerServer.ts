/** The application around examples/answers.ts, as a process. Its table and its model are mocks behind `MOCK_URL`. */
import { OpenAiClient, OpenAiLanguageModel } from "@effect/ai-openai-compat"
import { NodeRuntime } from "@effect/platform-node"
import { Config, Effect, Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import type { Row } from "../../../../examples/answers.js"
import { Answers, AnswerServer } from "../../../../examples/answers.js"

/** Like a pool of connections, it fails once its layer has closed. */
const AnswersLive = Layer.effect(
  Answers,
  Effect.gen(function*() {
    const url = yield* Config.String("MOCK_URL")
    const signal = yield* Effect.abortSignal
    const query = (id: string, fields: Partial<Row>) =>
      Effect.promise(async () => {
        const response = await fetch(`${url}/rows/${id}`, { method: "PATCH", body: JSON.stringify(fields), signal })
        return await response.json() as Row
      })
    return { get: (id) => query(id, {}), update: query }
  })
)

const ModelLive = OpenAiLanguageModel.layer({ model: "mock" }).pipe(
  Layer.provide(OpenAiClient.layerConfig({ apiUrl: Config.String("MOCK_URL") })),
  Layer.provide(FetchHttpClient.layer)
)

AnswerServer.pipe(Layer.provide([AnswersLive, ModelLive]), Layer.launch, NodeRuntime.runMain)
