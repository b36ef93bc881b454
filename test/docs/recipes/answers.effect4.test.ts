/** The routes of docs/streams.md on two servers, with that page's script, the real SDK and a mock model. */
import { createOpenAICompatible } from "@ai-sdk/openai-compatible"
import type { LanguageModel } from "ai"
import { Effect, Layer, ManagedRuntime } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { HttpRouter } from "effect/http"
import { EventSource } from "eventsource"
import express from "express"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import type { Server, ServerResponse } from "node:http"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { runInNewContext } from "node:vm"
import type { TestContext } from "vitest"
import { describe, expect, it } from "vitest"
import * as WithEffect from "../../../examples/answers.js"
import * as WithPromises from "../../../examples/promiseAnswers.js"
import { redisUrl } from "../../support/needs.js"
import type * as StandIn from "../../support/platformNode.js"
import { waitFor } from "../../support/until.js"
import { textOf } from "../listings.js"

// The stand-in neither streams nor notices a disconnect.
const platform = "../../system/clients/packages/node_modules/@effect/platform-node/dist/NodeHttpServer.js"
const NodeHttpServer: {
  layer(server: () => Server, options: object): ReturnType<typeof StandIn.NodeHttpServer.layerConfig>
} = await import(new URL(platform, import.meta.url).pathname)

const [, script = ""] = /^```js\n(.*?)^```$/ms.exec(textOf("docs/streams.md")) ?? []
const originOf = (server: Server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`

/** Serves the routes, and returns how to close their layer or instance. */
type Serve = (server: Server, model: LanguageModel, answers: WithPromises.Answers) => Promise<() => Promise<void>>

const apis: Record<string, Serve> = {
  async promises(server, model, answers) {
    const locks = DlockPromise.make({ url: redisUrl(), drainTimeout: 1 })
    server.on("request", express().use(WithPromises.answerRoutes(locks, model, answers)))
    await once(server.listen(0, "127.0.0.1"), "listening")
    return locks.close
  },
  async Effect(server, model, answers) {
    const routes = WithEffect.answerRoutes(model, {
      get: (id) => Effect.promise(() => answers.get(id)),
      update: (id, fields) => Effect.promise(() => answers.update(id, fields))
    })
    const runtime = ManagedRuntime.make(
      HttpRouter.serve(routes).pipe(
        Layer.provide(NodeHttpServer.layer(() => server, { host: "127.0.0.1", port: 0 })),
        Layer.provide(Dlock.layerRedis({ url: redisUrl() }))
      )
    )
    await runtime.runPromise(Effect.void)
    return () => runtime.dispose()
  }
}

/** One paid request to the model. The test decides what it sends. */
const runOf = (response: ServerResponse) => {
  const send = (data: object) => response.write(`data: ${JSON.stringify(data)}\n\n`)
  response.writeHead(200, { "content-type": "text/event-stream" })
  return {
    isOpen: () => !response.destroyed,
    say: (content: string) => send({ choices: [{ index: 0, delta: { content } }] }),
    finish: (reason = "stop") => {
      send({ choices: [{ index: 0, delta: {}, finish_reason: reason }] })
      response.end("data: [DONE]\n\n")
    },
    fail: () => {
      send({ error: { message: "overloaded", type: "server_error" } })
      response.end()
    }
  }
}

/** The first server is in the middle of an answer, and each server has a page that shows it. */
const setUp = async (serve: Serve, { onTestFinished }: TestContext) => {
  const runs: Array<ReturnType<typeof runOf>> = []
  const provider = createServer((_, response) => runs.push(runOf(response)))
  onTestFinished(() => provider.close().closeAllConnections())
  await once(provider.listen(0, "127.0.0.1"), "listening")
  const model = createOpenAICompatible({ name: "mock", baseURL: originOf(provider) })("mock")
  const run = async (index: number) => (await waitFor(() => runs[index]))!

  const id = randomUUID()
  const row: { prompt: string; text?: string } = { prompt: "Hello?" }
  const answers: WithPromises.Answers = {
    get: async (asked) => asked === id ? { ...row } : undefined,
    update: async (_, fields) => void Object.assign(row, fields)
  }

  const start = async () => {
    const server = createServer()
    const responses: Array<ServerResponse> = []
    server.on("request", (_, response) => responses.push(response))
    const close = await serve(server, model, answers)
    const origin = originOf(server)
    const shutDown = async () => {
      server.closeAllConnections()
      await close()
      server.close()
    }
    onTestFinished(shutDown)

    const open = (asked: string = id) => {
      const [output, label, stopButton] = [{ textContent: "" }, { textContent: "" }, { onclick: async () => {} }]
      const events: EventSource = runInNewContext(`${script}; events`, {
        id: asked,
        output,
        label,
        stopButton,
        fetch: (path: string, init: RequestInit) => fetch(origin + path, init),
        EventSource: function(path: string) {
          return new EventSource(origin + path)
        }
      })
      onTestFinished(() => events.close())
      return {
        stop: stopButton.onclick,
        shows: (text: string) => waitFor(() => output.textContent, undefined, (shown) => shown === text),
        end: async () => {
          await waitFor(() => label.textContent)
          expect(events.readyState).toBe(EventSource.CLOSED)
          return [label.textContent, output.textContent]
        },
        leave: async () => {
          events.close()
          await waitFor(() => responses.every(({ destroyed }) => destroyed))
        }
      }
    }
    return { open, shutDown }
  }

  const [a, b] = [await start(), await start()]
  const onA = a.open()
  const first = await run(0)
  first.say("One\n\n")
  await onA.shows("One\n\n")
  const onB = b.open()
  await onB.shows("One\n\n")
  return { a, b, first, id, onA, onB, row, run, runs }
}

describe.for(Object.entries(apis))("With %s", ([, serve]) => {
  const complete = ["complete", "One\n\ntwo"]
  const incomplete = ["incomplete", "One\n\n"]

  it("The request that started an answer can abort, and the others get all of it", async (context) => {
    const { a, first, onA, onB, runs } = await setUp(serve, context)
    await onA.leave()
    first.say("two")
    first.finish()
    expect([await onB.end(), await a.open().end()]).toEqual([complete, complete])
    expect(runs).toHaveLength(1)
  })

  it("A reload rejoins the run, and the table serves even an answer that has reached the token limit", async (context) => {
    const { a, b, first, id, onA, onB, runs } = await setUp(serve, context)
    await Promise.all([onA.leave(), onB.leave()])
    const reloaded = b.open()
    await reloaded.shows("One\n\n")
    first.say("two")
    first.finish("length")
    expect(await reloaded.end()).toEqual(complete)
    await using locks = DlockPromise.make({ url: redisUrl() })
    await locks.forget(`answer:${id}`)
    expect(await a.open().end()).toEqual(complete)
    expect(runs).toHaveLength(1)
  })

  it("An error in the middle of an answer is neither cached nor saved", async (context) => {
    const { b, first, onA, onB, row, run } = await setUp(serve, context)
    first.fail()
    expect([await onA.end(), await onB.end()]).toEqual([incomplete, incomplete])
    expect(row.text).toBeUndefined()
    const reloaded = b.open()
    const second = await run(1)
    second.say("Again")
    second.finish()
    expect(await reloaded.end()).toEqual(["complete", "Again"])
  })

  it("A stop ends the model's request, and neither a reload nor an unknown id starts one", async (context) => {
    const { a, b, first, onA, onB, runs } = await setUp(serve, context)
    await onB.stop()
    expect([await onA.end(), await onB.end()]).toEqual([incomplete, incomplete])
    await waitFor(() => !first.isOpen())
    for (const page of [a.open(), b.open(randomUUID())]) expect(await page.end()).toEqual(["incomplete", ""])
    expect(runs).toHaveLength(1)
  })

  it("After a restart the page clears its text, and joins the new run", async (context) => {
    const { a, onA, onB, run, runs } = await setUp(serve, context)
    await onA.leave()
    await a.shutDown()
    const second = await run(1)
    second.say("Another")
    await onB.shows("Another")
    second.finish()
    expect(await onB.end()).toEqual(["complete", "Another"])
    expect(runs).toHaveLength(2)
  })
})
