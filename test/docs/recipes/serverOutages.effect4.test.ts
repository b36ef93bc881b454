/** The programs of `examples` as processes, each with a Redis of its own, when their work, a lock or Redis fails. */
import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { fileURLToPath } from "node:url"
import type { TestContext } from "vitest"
import { describe, expect, it, vi } from "vitest"
import { startProxy } from "../../support/proxy.js"
import { freePort, startRedis } from "../../support/redisServer.js"
import { patienceMillis, waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"

const realPlatform = { TSX_TSCONFIG_PATH: fileURLToPath(new URL("tsconfig.platformNode.json", import.meta.url)) }

const start = async (example: string, { onTestFinished }: TestContext) => {
  const redis = await startRedis()
  onTestFinished(() => redis.stop())
  const proxy = await startProxy(redis.port)
  onTestFinished(() => proxy.close())
  const locks = DlockPromise.make({ url: redis.url })
  onTestFinished(() => locks.close())
  // A charge hangs. A gateway's 504 does not say whether the price was saved.
  const payments = createServer(({ url }, response) => {
    if (url?.startsWith("/prices")) response.writeHead(url === "/prices/a" ? 504 : 200).end("{}")
  })
  await once(payments.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => payments.close().closeAllConnections())
  const env = {
    ...example === "server" ? realPlatform : {},
    NODE_ENV: "production", // Express logs no errors in tests
    HOST: "127.0.0.1",
    PORT: String(await freePort()),
    REDIS_URL: proxy.url,
    PAYMENTS_URL: `http://127.0.0.1:${(payments.address() as AddressInfo).port}`
  }
  const worker = spawnWorker(new URL(`../../../examples/${example}.ts`, import.meta.url), { env })
  onTestFinished(async () => void await worker.kill())
  const send = async (method: string, path: string, signal = AbortSignal.timeout(patienceMillis)) => {
    const response = await fetch(`http://127.0.0.1:${env.PORT}${path}`, { method, signal })
    return `${response.status} ${await response.text()}`.trim()
  }
  return {
    locks,
    payments,
    proxy,
    redis,
    send,
    worker,
    charge: () => send("POST", "/customers/7/charge"),
    cutOff: () => {
      proxy.refuse()
      proxy.killAll()
    },
    terminate: () => waitFor(() => worker.kill("SIGTERM")),
    untilLogged: (text: string) => vi.waitFor(() => expect(worker.output()).toContain(text), 60_000)
  }
}

const startServer = async (example: string, context: TestContext) => {
  const server = await start(example, context)
  await waitFor(() => server.send("GET", "/ready"), 60_000)
  return server
}

// The tests run concurrently, because most of them wait for a timeout.
describe.concurrent("examples/shutdownBySignal.ts", () => {
  it("A lost lock ends the process with its error", async (context) => {
    const { locks, untilLogged, worker } = await start("shutdownBySignal", context)
    await untilLogged("working")
    await locks.forceRelease("worker")
    expect(await worker.exited).toEqual({ code: 1, signal: null })
    for (const text of ["LockLostError", "Revoked"]) await untilLogged(text)
  })

  it("An unreachable Redis ends the process with its error, before any work", async (context) => {
    const { cutOff, untilLogged, worker } = await start("shutdownBySignal", context)
    cutOff()
    expect(await worker.exited).toEqual({ code: 1, signal: null })
    await untilLogged("BackendError")
    expect(worker.output()).not.toContain("working")
  })

  it("An outage during the work ends the process with its error", async (context) => {
    const { cutOff, untilLogged, worker } = await start("shutdownBySignal", context)
    await untilLogged("working")
    cutOff()
    expect(await worker.exited).toEqual({ code: 1, signal: null })
    for (const text of ["LockLostError", "Unreachable"]) await untilLogged(text)
  })
})

describe.concurrent.each(["express", "fastify"])("examples/%s.ts", (example) => {
  it("A failed write forgets the price, and a lost lock is logged, but not a waiter that leaves", async (context) => {
    const { charge, locks, payments, send, untilLogged, worker } = await startServer(example, context)
    const cachedPrice = (price: string) => locks.fanout("price:a", async () => price, { keep: "1 hour" })
    await cachedPrice("old")
    expect(await send("PUT", "/prices/a")).toMatch(/^500/)
    expect(await cachedPrice("new")).toBe("new")
    await untilLogged("The payment service answered 504")

    const lost = charge()
    await once(payments, "request")
    const tab = new AbortController()
    const left = expect(send("POST", "/customers/7/charge", tab.signal)).rejects.toThrow("aborted")
    await waitFor(async () => (await locks.inspect("customer:7")).waiting === 1)
    tab.abort()
    await left
    await waitFor(async () => (await locks.inspect("customer:7")).waiting === 0)
    await locks.forceRelease("customer:7")
    expect(await lost).toBe("500 The charge may have been made. Check before you try again.")
    await untilLogged("LockLostError")
    expect(worker.output()).not.toMatch(/AbortError|LockAcquisitionError/)
  })

  it("An outage is logged, answers a charge with 503, and does not block a shutdown", async (context) => {
    const { charge, cutOff, send, terminate, untilLogged } = await startServer(example, context)
    cutOff()
    const [charged, ...updates] = await Promise.all([charge(), send("PUT", "/prices/a"), send("PUT", "/prices/b")])
    expect(charged).toBe("503 Nothing was charged. Try again.")
    for (const update of updates) expect(update).toMatch(/^500/)
    expect(updates.join()).not.toContain("Redis")
    expect(await terminate()).toEqual({ code: 0, signal: null })
    for (const text of ["answered 504", "forget failed", "withLock failed"]) await untilLogged(text)
  })
})

describe.concurrent("examples/server.ts", () => {
  it("An outage is logged, and every route but the readiness probe answers 503 until it is over", async (context) => {
    const { charge, cutOff, proxy, send, untilLogged } = await startServer("server", context)
    const askAll = () => Promise.all([charge(), ...["/report", "/rate", "/redis"].map((path) => send("GET", path))])
    cutOff()
    expect(await askAll()).toEqual(["503", "503", "503", "503"])
    expect(await send("GET", "/ready")).toBe("204")
    await untilLogged("fanout failed")
    proxy.accept()
    await waitFor(async () => await send("GET", "/redis") === "204")
    expect((await askAll()).map((answer) => parseInt(answer))).toEqual([200, 200, 200, 204])
  })

  it("When Redis loses its data, a charge answers 500 and is logged, and a report still arrives", async (context) => {
    const { charge, locks, proxy, redis, send, untilLogged } = await startServer("server", context)
    const client = new Redis(redis.url)
    context.onTestFinished(() => client.disconnect())
    const withLoss = async (request: () => Promise<string>, isHeld: () => Promise<unknown>) => {
      await request() // loads the scripts
      proxy.stallDown() // so that the request cannot end before the loss
      const answer = request()
      await waitFor(isHeld)
      await client.flushall()
      proxy.heal({ deliver: true })
      return answer
    }
    const hasLeader = async () => (await locks.inspect("report", "flight")).leader
    expect(await withLoss(() => send("GET", "/report"), hasLeader)).toBe(`200 {"visits":42}`)
    expect(await withLoss(charge, async () => (await locks.inspect("customer:7")).used === 1)).toBe("500")
    await untilLogged("LockLostError")
    expect(await charge()).toMatch(/^200/)
  })

  it("A backlog that gets no permits is answered with 503, so it does not block a shutdown", async (context) => {
    const { locks, send, terminate } = await startServer("server", context)
    const waiting = async () => (await locks.inspect("rates-api", "semaphore")).waiting
    await locks.semaphore("rates-api", { permits: 3 }).withPermits(3, async () => {
      const answers = Promise.all([send("GET", "/rate"), send("GET", "/rate")])
      await waitFor(async () => await waiting() === 2)
      expect(await terminate()).toEqual({ code: 130, signal: null })
      expect(await answers).toEqual(["503", "503"])
      expect(await waiting()).toBe(0)
    })
  })
})

it.for(["express", "fastify"])(
  "examples/%s.ts logs a failed charge, answers 503 for a busy key, and serves the retry",
  { timeout: 90_000 },
  async (name, context) => {
    const { charge, locks, payments, untilLogged } = await startServer(name, context)
    let charges = 0
    payments.on("request", (_, response) => response.writeHead(++charges === 1 ? 502 : 200).end("{}"))
    const status = async () => Number.parseInt(await charge())
    expect(await status()).toBe(500)
    await untilLogged("The payment service answered 502")
    expect(await locks.withLock("customer:7", status)).toBe(503)
    expect(await status()).toBe(200)
    expect(charges).toBe(2)
  }
)
