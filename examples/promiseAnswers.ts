import { type FinishReason, type LanguageModel, streamText } from "ai"
import { DlockPromise } from "effect-dlock"
import { Router } from "express"

export interface Row {
  readonly prompt: string
  readonly text?: string
  readonly draft?: string
  readonly isStopped?: boolean
}

export interface Answers {
  get(id: string): Promise<Row | undefined>
  update(id: string, fields: Partial<Row>): Promise<void>
}

const wholeReasons: ReadonlyArray<FinishReason> = ["stop", "length", "content-filter", "tool-calls"]
const unbuffered = { "cache-control": "no-cache, no-transform", "x-accel-buffering": "no" }

const isTemporary = (error: unknown) =>
  error instanceof DlockPromise.FanoutError && error.reason === "Restarted" ||
  error instanceof DlockPromise.BackendError && error.reason !== "Refused"

export const answerRoutes = (locks: DlockPromise.Instance, model: LanguageModel, answers: Answers): Router => {
  /** Calls the model. Saves a whole answer as `text`, and any other as `draft`. */
  async function* generate(id: string, prompt: string, signal: AbortSignal) {
    let text = ""
    let isWhole = false
    try {
      const result = streamText({ model, prompt, abortSignal: signal })
      for await (const part of result.textStream) {
        text += part
        yield part
      }
      isWhole = wholeReasons.includes(await result.finishReason)
      if (!isWhole) throw new Error("The answer is incomplete")
    } finally {
      await answers.update(id, isWhole ? { text } : { draft: text })
    }
  }

  /** `cancel` does not wait for the source, so a quick reload must wait until that has saved its draft. */
  const draftOf = async (id: string) => {
    await locks.withLock(`draft:${id}`, () => {}, { wait: "5 seconds" }).catch(console.error)
    return (await answers.get(id))?.draft ?? ""
  }

  const watch = (id: string, disconnected: AbortSignal) =>
    locks.fanoutStream(`answer:${id}`, async function*({ signal }) {
      const row = await answers.get(id)
      if (row?.text !== undefined) return yield row.text
      if (row?.isStopped) yield await draftOf(id)
      if (row === undefined || row.isStopped) throw new Error("The answer is not wanted")
      // Only `draftOf` needs this lock, so the answer neither waits for it nor fails with it.
      const lock = await locks.acquire(`draft:${id}`, { wait: 0 }).catch(console.error)
      try {
        yield* generate(id, row.prompt, signal)
      } finally {
        void lock?.release().catch(console.error)
      }
    }, { keep: "1 hour", linger: "5 minutes", maxRun: "30 minutes", signal: disconnected })

  return Router().get("/answers/:id", async (request, response) => {
    if (response.destroyed) return
    const disconnected = new AbortController()
    response.on("close", () => disconnected.abort())
    response.writeHead(200, { "content-type": "text/event-stream", ...unbuffered })
    response.write("retry: 1000\n\n")
    try {
      for await (const part of watch(request.params.id, disconnected.signal)) {
        response.write(`data: ${JSON.stringify(part)}\n\n`)
      }
      response.end("event: end\ndata: complete\n\n")
    } catch (error) {
      if (isTemporary(error) || disconnected.signal.aborted) return void response.end() // the browser reconnects
      console.error(error)
      response.end("event: end\ndata: incomplete\n\n")
    }
  }).post("/answers/:id/stop", async (request, response) => {
    await answers.update(request.params.id, { isStopped: true })
    await locks.cancel(`answer:${request.params.id}`)
    response.sendStatus(204)
  })
}
