import { type LanguageModel, streamText } from "ai"
import { Effect, Schema, Stream } from "effect"
import { Dlock } from "effect-dlock"
import { HttpRouter, HttpServerResponse } from "effect/http"

export interface Answers {
  get(id: string): Effect.Effect<{ prompt: string; text?: string; isStopped?: boolean } | undefined>
  update(id: string, fields: { text: string } | { isStopped: true }): Effect.Effect<void>
}

class NoAnswer extends Schema.TaggedError<NoAnswer>()("NoAnswer", { cause: Schema.Defect() }) {}

const noAnswer = (cause: unknown) => new NoAnswer({ cause })

const generate = (model: LanguageModel, answers: Answers, id: string) =>
  Stream.unwrap(Effect.gen(function*() {
    const row = yield* answers.get(id)
    if (row?.text !== undefined) return Stream.make(row.text)
    if (row === undefined || row.isStopped) return yield* noAnswer("not wanted")
    const result = streamText({ model, prompt: row.prompt, abortSignal: yield* Effect.abortSignal })
    const save = Effect.gen(function*() {
      const reason = yield* Effect.tryPromise({ try: () => result.finishReason, catch: noAnswer })
      if (reason === "error" || reason === "other") return yield* noAnswer(reason)
      yield* answers.update(id, { text: yield* Effect.promise(() => result.text) })
    })
    return Stream.fromAsyncIterable(result.textStream, noAnswer).pipe(Stream.onEnd(save))
  }))

export const answerRoutes = (model: LanguageModel, answers: Answers) =>
  HttpRouter.use(Effect.fn(function*(router) {
    const dlock = yield* Dlock.Dlock
    const options = { schema: { error: NoAnswer }, keep: "1 hour", linger: "5 minutes" } as const

    const watch = (id: string) =>
      dlock.fanoutStream(`answer:${id}`, generate(model, answers, id), options).pipe(
        Stream.map((part) => `data: ${JSON.stringify(part)}\n\n`),
        Stream.concat(Stream.make("event: end\ndata: complete\n\n")),
        // Without an `end`, the browser reconnects.
        Stream.catchIf((error) => error._tag === "FanoutError" && error.reason === "Restarted", () => Stream.empty),
        Stream.catchCause((cause) =>
          Stream.fromEffect(Effect.as(Effect.logError(cause), "event: end\ndata: incomplete\n\n"))
        ),
        Stream.encodeText,
        (events) => HttpServerResponse.stream(events, { contentType: "text/event-stream" })
      )

    const stop = (id: string) =>
      answers.update(id, { isStopped: true }).pipe(
        Effect.andThen(dlock.cancel(`answer:${id}`)),
        Effect.as(HttpServerResponse.empty()),
        Effect.uninterruptible // the client may disconnect between the steps
      )

    yield* router.add("GET", "/answers/:id", Effect.map(HttpRouter.params, ({ id = "" }) => watch(id)))
    yield* router.add("POST", "/answers/:id/stop", Effect.flatMap(HttpRouter.params, ({ id = "" }) => stop(id)))
  }))
