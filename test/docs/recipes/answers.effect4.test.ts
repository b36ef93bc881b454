/** The routes of docs/streams.md on two servers, with that page's script, the real providers and a mock model. */
import { createAnthropic } from "@ai-sdk/anthropic"
import { createOpenAI } from "@ai-sdk/openai"
import { createOpenAICompatible } from "@ai-sdk/openai-compatible"
import { OpenAiClient, OpenAiLanguageModel } from "@effect/ai-openai-compat"
import { NodeHttpServer } from "@effect/platform-node"
import type { LanguageModel } from "ai"
import compression from "compression"
import { Clock, Config, Effect, Layer, ManagedRuntime, Stream } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { FetchHttpClient, HttpRouter } from "effect/http"
import { TestClock } from "effect/testing"
import { EventSource } from "eventsource"
import express from "express"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import type { Server, ServerResponse } from "node:http"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { json } from "node:stream/consumers"
import { fileURLToPath } from "node:url"
import { runInNewContext } from "node:vm"
import type { TestContext } from "vitest"
import { describe, expect, it, vi } from "vitest"
import * as WithEffect from "../../../examples/answers.js"
import * as WithPromises from "../../../examples/promiseAnswers.js"
import { redisUrl } from "../../support/needs.js"
import { startProxy } from "../../support/proxy.js"
import { freePort } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import { startBrowser } from "../../system/servers/chromium.js"
import { textOf } from "../listings.js"
import { spyOnErrors } from "./support.js"

// The stand-in neither streams nor notices a disconnect.
vi.mock("@effect/platform-node", async () => {
  const real = "../../system/clients/packages/node_modules/@effect/platform-node/dist/NodeHttpServer.js"
  return { NodeHttpServer: await import(new URL(real, import.meta.url).pathname) }
})

const [, script = ""] = /^```js\n(.*?)^```$/ms.exec(textOf("docs/streams.md")) ?? []
const originOf = (server: Server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`

/** Serves the routes, and returns how to close their layer or instance. */
type Serve = (server: Server, modelUrl: string, answers: Table, redis: Redis) => Promise<() => Promise<void>>

interface Redis {
  readonly url: string
  readonly commandTimeout?: number
}

interface Table {
  get(id: string): Promise<WithEffect.Row | undefined>
  update(id: string, fields: Partial<WithEffect.Row>): Promise<void>
}

const withPromises: Serve = async (server, baseURL, answers, redis) => {
  const model = createOpenAICompatible({ name: "mock", baseURL })("mock")
  const locks = DlockPromise.make({ ...redis, drainTimeout: 1 })
  server.on("request", express().use(WithPromises.answerRoutes(locks, model, answers)))
  await once(server.listen(0, "127.0.0.1"), "listening")
  return locks.close
}

/** Only the routes use the clock. */
const withEffect = (clock = Clock.Clock.defaultValue()): Serve => async (server, apiUrl, answers, redis) => {
  const address = { host: Config.succeed("127.0.0.1"), port: Config.succeed(0) }
  const runtime = HttpRouter.serve(WithEffect.AnswerRoutes).pipe(
    Layer.provide(Layer.succeed(Clock.Clock, clock)),
    Layer.provide(Dlock.layerRedis(redis)),
    Layer.provide(NodeHttpServer.layerConfig(() => server, address)),
    Layer.provide(Layer.succeed(WithEffect.Answers, {
      get: (id) => Effect.promise(() => answers.get(id)),
      update: (id, fields) => Effect.promise(() => answers.update(id, fields))
    })),
    Layer.provide(OpenAiLanguageModel.layer({ model: "mock" })),
    Layer.provide(OpenAiClient.layer({ apiUrl })),
    Layer.provide(FetchHttpClient.layer),
    ManagedRuntime.make
  )
  await runtime.runPromise(Effect.void)
  return () => runtime.dispose()
}

const apis = { promises: withPromises, Effect: withEffect() }

/** One paid request to the model. The test decides what it sends. */
const runOf = (response: ServerResponse) => {
  const send = (data: object) => response.write(`data: ${JSON.stringify(data)}\n\n`)
  const choose = (choice: object) => send({ id: "1", created: 1, model: "mock", choices: [{ index: 0, ...choice }] })
  response.writeHead(200, { "content-type": "text/event-stream" })
  return {
    isOpen: () => !response.destroyed,
    send,
    say: (content: string) => choose({ delta: { content } }),
    finish: (reason = "stop") => {
      choose({ delta: {}, finish_reason: reason })
      response.end("data: [DONE]\n\n")
    },
    cutOff: () => response.end(),
    fail: () => {
      send({ error: { message: "overloaded", type: "server_error" } })
      response.end()
    }
  }
}

/** The model, and the table, which other processes reach at `/rows`. */
const startMocks = async ({ onTestFinished }: TestContext) => {
  const runs: Array<ReturnType<typeof runOf>> = []
  const rows = new Map<string, WithEffect.Row>()
  const answers: Table = {
    get: async (id) => rows.get(id),
    update: async (id, fields) => void rows.set(id, { ...rows.get(id)!, ...fields })
  }
  const server = createServer(async (request, response) => {
    const [, id] = request.url!.split("/rows/")
    if (id === undefined) return runs.push(runOf(response))
    await answers.update(id, await json(request) as Partial<WithEffect.Row>)
    return response.end(JSON.stringify(rows.get(id)))
  })
  onTestFinished(() => server.close().closeAllConnections())
  await once(server.listen(0, "127.0.0.1"), "listening")
  const insert = (tenant: string = randomUUID()) => {
    const id = randomUUID()
    rows.set(id, { tenant, prompt: "Hello?" })
    return id
  }
  const run = async (index: number) => (await waitFor(() => runs[index]))!
  return { answers, insert, rows, run, runs, url: originOf(server) }
}

/** Runs the manual's script. Each request goes to the current `origin()`, as behind a load balancer. */
const openPage = (id: string, origin: () => string, { onTestFinished }: TestContext) => {
  const output = { textContent: "" }
  const label = { textContent: "" }
  const stopButton = { onclick: async () => {} }
  const events: EventSource = runInNewContext(`${script}; events`, {
    id,
    output,
    label,
    stopButton,
    fetch: (path: string, init: RequestInit) => fetch(origin() + path, init),
    EventSource: function(path: string) {
      return new EventSource(origin() + path, { fetch: (_, init) => fetch(origin() + path, init) })
    }
  })
  onTestFinished(() => events.close())
  return {
    events,
    stop: stopButton.onclick,
    shows: (text: string) => waitFor(() => output.textContent, undefined, (shown) => shown === text),
    end: async () => {
      await waitFor(() => label.textContent)
      expect(events.readyState).toBe(EventSource.CLOSED)
      return [label.textContent, output.textContent]
    }
  }
}

/** The first server is in the middle of an answer, and each server has a page that shows it. */
const setUp = async (serve: Serve, context: TestContext) => {
  const mocks = await startMocks(context)
  const tenant = randomUUID()
  const id = mocks.insert(tenant)

  const start = async (redis: Redis = { url: redisUrl() }) => {
    const server = createServer()
    const responses: Array<ServerResponse> = []
    server.on("request", (_, response) => responses.push(response))
    const close = await serve(server, mocks.url, mocks.answers, redis)
    const origin = originOf(server)
    const shutDown = async () => {
      server.closeAllConnections()
      await close()
      server.close()
    }
    context.onTestFinished(shutDown)

    const open = (asked: string = id) => {
      const page = openPage(asked, () => origin, context)
      const leave = async () => {
        page.events.close()
        await waitFor(() => responses.every(({ destroyed }) => destroyed))
      }
      return { ...page, leave }
    }
    return { open, origin, responses, shutDown }
  }

  const a = await start()
  const b = await start()
  const onA = a.open()
  const first = await mocks.run(0)
  first.say("One\n\n")
  await onA.shows("One\n\n")
  const onB = b.open()
  await onB.shows("One\n\n")
  return { ...mocks, a, b, first, id, onA, onB, start, tenant }
}

const complete = ["complete", "One\n\ntwo"]
const incomplete = ["incomplete", "One\n\n"]

describe.for(Object.entries(apis))("With %s", ([, serve]) => {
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

  it("A saved answer needs no lock, which a restarted Redis would not grant", async (context) => {
    const { a, answers, insert } = await setUp(serve, context)
    await using locks = DlockPromise.make({ url: redisUrl() })
    const id = insert()
    await answers.update(id, { text: "Saved" })
    await using _ = await locks.acquire(`draft:${id}`)
    expect(await a.open(id).end()).toEqual(["complete", "Saved"])
  })

  it("An error in the middle of an answer is neither cached nor saved", async (context) => {
    const { b, first, id, onA, onB, rows, run } = await setUp(serve, context)
    first.fail()
    expect([await onA.end(), await onB.end()]).toEqual([incomplete, incomplete])
    expect(rows.get(id)?.text).toBeUndefined()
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
    expect(await a.open().end()).toEqual(incomplete)
    expect(await b.open(randomUUID()).end()).toEqual(["incomplete", ""])
    expect(runs).toHaveLength(1)
  })

  it.for(["no finish reason", "an unknown finish reason"])(
    "The server neither caches nor saves an answer that ends quietly with %s",
    async (ending, context) => {
      const { b, first, id, onA, onB, rows, run } = await setUp(serve, context)
      if (ending === "no finish reason") first.cutOff()
      else first.finish("overloaded")
      expect([await onA.end(), await onB.end()]).toEqual([incomplete, incomplete])
      expect(rows.get(id)?.text).toBeUndefined()
      const reloaded = b.open()
      const second = await run(1)
      second.say("Again")
      second.finish()
      expect(await reloaded.end()).toEqual(["complete", "Again"])
    }
  )

  it("The server shows the draft to a reload that arrives before the stopped run has saved it", async (context) => {
    const { answers, b, id, onB, runs } = await setUp(serve, context)
    const slowWrite = Promise.withResolvers<void>()
    context.onTestFinished(() => slowWrite.resolve())
    const { update } = answers
    answers.update = async (id, fields) => {
      if (fields.draft !== undefined) await slowWrite.promise
      await update(id, fields)
    }
    await onB.stop()
    expect(await onB.end()).toEqual(incomplete)
    const reloaded = b.open()
    await using locks = DlockPromise.make({ url: redisUrl() })
    await waitFor(async () => (await locks.inspect(`draft:${id}`)).waiting === 1)
    slowWrite.resolve()
    expect(await reloaded.end()).toEqual(incomplete)
    expect(runs).toHaveLength(1)
  })

  it("The server sends its headers and a first line before the model's first word", async (context) => {
    const { a, insert, run } = await setUp(serve, context)
    const { body, headers } = await fetch(`${a.origin}/answers/${insert()}`)
    await run(1)
    expect(headers.get("cache-control")).toBe("no-cache, no-transform")
    expect(headers.get("x-accel-buffering")).toBe("no")
    const { value } = await body!.pipeThrough(new TextDecoderStream()).getReader().read()
    expect(value).toBe("retry: 1000\n\n")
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

  it("A page reconnects while its server cannot reach Redis, and then gets the whole answer", async (context) => {
    const { first, runs, start } = await setUp(serve, context)
    const proxy = await startProxy(Number(new URL(redisUrl()).port))
    context.onTestFinished(proxy.close)
    proxy.refuse()
    const { open, responses } = await start({ url: proxy.url, commandTimeout: 1_000 })
    const page = open()
    await waitFor(() => responses[0]?.writableEnded)
    proxy.accept()
    await page.shows("One\n\n")
    first.say("two")
    first.finish()
    expect(await page.end()).toEqual(complete)
    expect(runs).toHaveLength(1)
  })
})

/** Serves the promise routes after the handlers of `app`, and returns the origin. */
const listen = async (app: express.Express, model: LanguageModel, answers: Table, { onTestFinished }: TestContext) => {
  const locks = DlockPromise.make({ url: redisUrl(), drainTimeout: 1 })
  const server = app.use(WithPromises.answerRoutes(locks, model, answers)).listen(0, "127.0.0.1")
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await locks.close()
  })
  await once(server, "listening")
  return originOf(server)
}

const usage = { input_tokens: 1, output_tokens: 2 }
const item = { type: "message", id: "1" }

/** Each API's events before the text, for a piece of it, and after it. */
const providers = {
  OpenAI: {
    modelAt: (baseURL: string) => createOpenAI({ baseURL, apiKey: "mock" })("mock"),
    opening: [
      { type: "response.created", response: { id: "1", created_at: 1, model: "mock" } },
      { type: "response.output_item.added", output_index: 0, item }
    ],
    delta: (delta: string) => ({ type: "response.output_text.delta", item_id: item.id, output_index: 0, delta }),
    closing: [
      { type: "response.output_item.done", output_index: 0, item },
      { type: "response.completed", response: { usage } }
    ]
  },
  Anthropic: {
    modelAt: (baseURL: string) => createAnthropic({ baseURL, apiKey: "mock" })("mock"),
    opening: [
      { type: "message_start", message: { id: "1", model: "mock", role: "assistant", content: [], usage } },
      { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } }
    ],
    delta: (text: string) => ({ type: "content_block_delta", index: 0, delta: { type: "text_delta", text } }),
    closing: [
      { type: "content_block_stop", index: 0 },
      { type: "message_delta", delta: { stop_reason: "end_turn" }, usage },
      { type: "message_stop" }
    ]
  }
}

describe("The routes for promises", () => {
  it.for(Object.entries(providers))(
    "neither cache nor save a response of %s that ends early",
    async ([, { closing, delta, modelAt, opening }], context) => {
      const { answers, insert, rows, run, url } = await startMocks(context)
      const origin = await listen(express(), modelAt(url), answers, context)
      const id = insert()
      const view = async (index: number, events: ReadonlyArray<object>) => {
        const page = openPage(id, () => origin, context)
        const model = await run(index)
        for (const event of events) model.send(event)
        model.cutOff()
        return page.end()
      }
      const half = [...opening, delta("One\n\n")]
      expect(await view(0, half)).toEqual(incomplete)
      expect(rows.get(id)?.text).toBeUndefined()
      expect(await view(1, [...half, delta("two"), ...closing])).toEqual(complete)
      expect(rows.get(id)?.text).toBe("One\n\ntwo")
    }
  )

  it("finish an answer that has lost its lock, and log the loss", async (context) => {
    const log = vi.spyOn(console, "error")
    context.onTestFinished(() => log.mockRestore())
    const { first, id, onB, rows } = await setUp(withPromises, context)
    await using locks = DlockPromise.make({ url: redisUrl() })
    await locks.forceRelease(`draft:${id}`)
    first.say("two")
    first.finish()
    expect(await onB.end()).toEqual(complete)
    expect(rows.get(id)?.text).toBe("One\n\ntwo")
    await vi.waitFor(() => expect(log).toHaveBeenCalledWith(expect.any(DlockPromise.LockLostError)))
  })

  it("answer although their lock is unavailable, as after a restart of Redis", async (context) => {
    spyOnErrors()
    const { a, insert, run } = await setUp(withPromises, context)
    await using locks = DlockPromise.make({ url: redisUrl() })
    const id = insert()
    await using _ = await locks.acquire(`draft:${id}`)
    const page = a.open(id)
    const second = await run(1)
    second.say("Unlocked")
    second.finish()
    expect(await page.end()).toEqual(["complete", "Unlocked"])
  })
})

describe("In Chromium, behind `compression()`", () => {
  const openTab = async (app: express.Express, context: TestContext) => {
    const mocks = await startMocks(context)
    const html = `<p id="output"></p><p id="label"></p><button id="stopButton">Stop</button>
      <script>const id = "${mocks.insert()}"; ${script}</script>`
    app.use(compression()).get("/", (_, response) => void response.send(html))
    const model = createOpenAICompatible({ name: "mock", baseURL: mocks.url })("mock")
    const origin = await listen(app, model, mocks.answers, context)
    const browser = await startBrowser()
    context.onTestFinished(() => browser.close())
    const tab = await browser.newPage()
    await tab.goto(origin)
    const shows = (selector: string, text: string) =>
      waitFor(() => tab.textContent(selector), undefined, (shown) => shown === text)
    return { ...mocks, shows, tab }
  }

  it("the page connects before the model's first word, and shows each word before the next", async (context) => {
    const { run, shows, tab } = await openTab(express(), context)
    const model = await run(0)
    await waitFor(() => tab.evaluate("events.readyState === EventSource.OPEN"))
    model.say("One")
    await shows("#output", "One")
    model.say(" two")
    model.finish()
    await shows("#label", "complete")
    expect(await tab.textContent("#output")).toBe("One two")
  })

  it("the words stay after Stop and an immediate reload", async (context) => {
    const { run, runs, shows, tab } = await openTab(express(), context)
    const model = await run(0)
    model.say("One")
    await shows("#output", "One")
    await tab.click("#stopButton")
    await shows("#label", "incomplete")
    await tab.reload()
    await shows("#label", "incomplete")
    expect(await tab.textContent("#output")).toBe("One")
    expect(runs).toHaveLength(1)
  })

  it("the page reconnects without a message after a dropped connection, and shows one after a 502", async (context) => {
    const responses: Array<express.Response> = []
    const proxy = express().get("/answers/:id", (_, response, next) => {
      responses.push(response)
      if (responses.length === 1) next()
    })
    const { run, shows, tab } = await openTab(proxy, context)
    const model = await run(0)
    model.say("One")
    await shows("#output", "One")
    responses[0]!.destroy()
    const retried = await waitFor(() => responses[1])
    expect(await tab.textContent("#label")).toBe("")
    retried!.sendStatus(502)
    await shows("#label", "disconnected: reload the page")
  })
})

describe("The server for Effect", () => {
  it("queues a tenant's fourth answer until another ends, and serves other tenants meanwhile", async (context) => {
    const { a, b, first, insert, run, runs, tenant } = await setUp(withEffect(), context)
    a.open(insert(tenant))
    b.open(insert(tenant))
    await run(2)
    const fourth = b.open(insert(tenant))
    await using locks = DlockPromise.make({ url: redisUrl() })
    await waitFor(async () => (await locks.inspect(`answers:${tenant}`, "semaphore")).waiting === 1)

    const ofOtherTenant = b.open(insert())
    const other = await run(3)
    other.say("Other")
    other.finish()
    expect(await ofOtherTenant.end()).toEqual(["complete", "Other"])
    expect(runs).toHaveLength(4)

    first.finish()
    const queued = await run(4)
    queued.say("Fourth")
    queued.finish()
    expect(await fourth.end()).toEqual(["complete", "Fourth"])
  })

  it("ends the model's request after 30 seconds without a part, and releases its permit", async (context) => {
    const time = ManagedRuntime.make(TestClock.layer())
    context.onTestFinished(() => time.dispose())
    const clock = await time.runPromise(Clock.Clock)
    const { first, id, onA, onB, rows, tenant } = await setUp(withEffect(clock), context)
    await time.runPromise(TestClock.adjust("29 seconds"))
    first.say("two")
    await onB.shows("One\n\ntwo")
    await time.runPromise(TestClock.adjust("30 seconds"))
    for (const page of [onA, onB]) expect(await page.end()).toEqual(["incomplete", "One\n\ntwo"])
    await waitFor(() => !first.isOpen())
    expect(rows.get(id)?.text).toBeUndefined()
    await using locks = DlockPromise.make({ url: redisUrl() })
    expect((await locks.inspect(`answers:${tenant}`, "semaphore")).holders).toEqual([])
  })

  it("finishes an answer that has lost its lock and its permit, and logs both losses", async (context) => {
    const log = vi.spyOn(console, "log")
    context.onTestFinished(() => log.mockRestore())
    const { first, id, onB, rows, tenant } = await setUp(withEffect(), context)
    await using locks = DlockPromise.make({ url: redisUrl() })
    await locks.forceRelease(`draft:${id}`)
    await locks.forceRelease(`answers:${tenant}`, "semaphore")
    const losses = () => log.mock.calls.flat().filter((part) => part instanceof Dlock.LockLostError)
    await waitFor(() => losses().length === 2)
    first.say("two")
    first.finish()
    expect(await onB.end()).toEqual(complete)
    expect(rows.get(id)?.text).toBe("One\n\ntwo")
  })

  it("finishes and saves its answers after SIGTERM, while a page moves to another process", async (context) => {
    const { insert, rows, run, runs, url } = await startMocks(context)
    const launch = async () => {
      const env = {
        TSX_TSCONFIG_PATH: fileURLToPath(new URL("tsconfig.platformNode.json", import.meta.url)),
        HOST: "127.0.0.1",
        PORT: String(await freePort()),
        REDIS_URL: redisUrl(),
        MOCK_URL: url
      }
      const worker = spawnWorker(new URL("sources/answerServer.ts", import.meta.url), { env })
      context.onTestFinished(async () => void await worker.kill())
      await vi.waitFor(() => expect(worker.output()).toContain("Listening"), 60_000)
      return { ...worker, origin: `http://127.0.0.1:${env.PORT}` }
    }
    const [leaving, staying] = await Promise.all([launch(), launch()])
    let { origin } = leaving
    const ask = async (index: number) => {
      const id = insert()
      const page = openPage(id, () => origin, context)
      const model = await run(index)
      model.say("One\n\n")
      await page.shows("One\n\n")
      return { id, model, page }
    }
    const watched = await ask(0)
    const unwatched = await ask(1)
    unwatched.page.events.close()

    origin = staying.origin
    const reconnected = Promise.withResolvers()
    watched.page.events.addEventListener("open", reconnected.resolve)
    const exited = leaving.kill("SIGTERM")
    // The graceful shutdown is over by then, so only the drain keeps the answers running.
    await reconnected.promise
    await watched.page.shows("One\n\n")
    for (const { id, model } of [watched, unwatched]) {
      model.say("two")
      model.finish()
      await waitFor(() => rows.get(id)?.text === "One\n\ntwo")
    }
    expect(await watched.page.end()).toEqual(complete)
    expect(await exited).toEqual({ code: 130, signal: null })
    expect(runs).toHaveLength(2)
    expect(leaving.output() + staying.output()).not.toMatch(/WARN|ERROR/)
  })
})

it("`Stream.interruptWhen(permit.lost)` stops a source that loses its permit", async () => {
  const key = randomUUID()
  let hasStopped = false
  const model = Stream.make("One").pipe(
    Stream.concat(Stream.never),
    Stream.ensuring(Effect.sync(() => hasStopped = true))
  )
  const source = Effect.gen(function*() {
    const slots = yield* Dlock.semaphore(key, { permits: 3 })
    const permit = yield* slots.take()
    return model.pipe(Stream.interruptWhen(permit.lost))
  })
  const error = await Stream.unwrap(source).pipe(
    Dlock.fanoutStream(`answer:${key}`, { schema: { error: Dlock.DlockError } }),
    Stream.runForEach(() => Dlock.forceRelease(key, "semaphore")),
    Effect.flip,
    Effect.provide(Dlock.layerRedis({ url: redisUrl() })),
    Effect.runPromise
  )
  expect(error).toMatchObject({ _tag: "LockLostError", keys: [key] })
  expect(hasStopped).toBe(true)
})
