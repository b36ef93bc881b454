import { type LanguageModel, streamText } from "ai"
import { DlockPromise } from "effect-dlock"
import { Router } from "express"

export interface Answers {
  get(id: string): Promise<{ prompt: string; text?: string; isStopped?: boolean } | undefined>
  update(id: string, fields: { text: string } | { isStopped: true }): Promise<void>
}

export const answerRoutes = (locks: DlockPromise.Instance, model: LanguageModel, answers: Answers): Router => {
  const watch = (id: string, disconnected: AbortSignal) =>
    locks.fanoutStream(`answer:${id}`, async function*({ signal }) {
      const row = await answers.get(id)
      if (row?.text !== undefined) return yield row.text
      if (row === undefined || row.isStopped) throw new Error("The answer is not wanted")
      const result = streamText({ model, prompt: row.prompt, abortSignal: signal })
      yield* result.textStream
      if (["error", "other"].includes(await result.finishReason)) throw new Error("The answer is incomplete")
      await answers.update(id, { text: await result.text })
    }, { keep: "1 hour", linger: "5 minutes", signal: disconnected })

  return Router().get("/answers/:id", async (request, response) => {
    if (response.destroyed) return
    const disconnected = new AbortController()
    response.on("close", () => disconnected.abort())
    response.writeHead(200, { "content-type": "text/event-stream" })
    try {
      for await (const part of watch(request.params.id, disconnected.signal)) {
        response.write(`data: ${JSON.stringify(part)}\n\n`)
      }
      response.end("event: end\ndata: complete\n\n")
    } catch (error) {
      const isRestarted = error instanceof DlockPromise.FanoutError && error.reason === "Restarted"
      if (isRestarted || disconnected.signal.aborted) return void response.end() // the browser reconnects
      console.error(error)
      response.end("event: end\ndata: incomplete\n\n")
    }
  }).post("/answers/:id/stop", async (request, response) => {
    await answers.update(request.params.id, { isStopped: true })
    await locks.cancel(`answer:${request.params.id}`)
    response.sendStatus(204)
  })
}
