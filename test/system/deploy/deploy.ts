/** A rolling deploy of a web server: two processes are replaced in turn, under traffic. */
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { Redis } from "ioredis"
import { once } from "node:events"
import * as http from "node:http"
import * as net from "node:net"
import { text } from "node:stream/consumers"
import { setTimeout } from "node:timers/promises"
import { expect, onTestFinished } from "vitest"
import { dueTick } from "../../support/dueTick.js"
import { freePort, startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import type { Report } from "./work.js"

export interface Deploy {
  readonly file: string
  /** The status of a charge that has succeeded. */
  readonly status: number
  readonly exitCode: number
  /** The program also charges in the jobs of a BullMQ queue. */
  readonly hasQueue?: boolean
}

/** The default of Docker, after which it sends SIGKILL. */
const graceMillis = 10_000

const invoicesPerRound = 20

/** Like a real payment service, it finishes a charge even if its caller has disconnected. */
const startPayments = async () => {
  const started: Array<string> = []
  const overlaps: Array<string> = []
  const running = new Set<string>()
  const held = new Map<string, Promise<unknown>>()
  const server = http.createServer(async ({ url = "" }, response) => {
    const customer = url.slice(1)
    started.push(customer)
    if (running.has(customer)) overlaps.push(customer)
    running.add(customer)
    await (held.get(customer) ?? setTimeout(25))
    running.delete(customer)
    response.end()
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => server.close().closeAllConnections())
  return {
    url: `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`,
    overlaps,
    started,
    countOf: (customer: string) => started.filter((one) => one === customer).length,
    /** The customer's charges last until the returned function is called. */
    hold: (customer: string) => {
      const released = new AbortController()
      held.set(customer, once(released.signal, "abort"))
      return () => released.abort()
    }
  }
}

/** Resolves with the status, or with the code of the connection's error. */
const post = (port: number, path: string, options: http.RequestOptions = {}, body: object = {}) =>
  new Promise<number | string | undefined>((resolve) => {
    const headers = { "content-type": "application/json" }
    http.request({ host: "127.0.0.1", port, path, method: "POST", headers, agent: false, ...options })
      .on("response", (response) => response.resume().on("close", () => resolve(response.statusCode)))
      .on("error", ({ code }: NodeJS.ErrnoException) => resolve(code))
      .end(JSON.stringify(body))
  })

const charge = (port: number, customer: string, options?: http.RequestOptions) =>
  post(port, `/customers/${customer}/charge`, options)

const connect = async (port: number) => {
  const socket = net.connect(port, "127.0.0.1").on("error", () => {})
  await once(socket, "connect")
  return socket
}

/** Like a browser, this client answers the server's closing frame, and does nothing else. */
const openWebSocket = async (port: number) => {
  const headers = {
    ...{ connection: "upgrade", upgrade: "websocket" },
    ...{ "sec-websocket-version": "13", "sec-websocket-key": Buffer.alloc(16).toString("base64") }
  }
  const request = http.get({ host: "127.0.0.1", port, path: "/chat", headers, agent: false })
  const socket: net.Socket = (await once(request, "upgrade"))[1]
  socket.on("error", () => {}).once("data", () => socket.end(Uint8Array.of(0x88, 0x80, 0, 0, 0, 0)))
}

const isListening = (port: number) => connect(port).then((socket) => Boolean(socket.destroy()), () => false)

/** Sends the start of a charge. The returned function sends the rest, and resolves with the status. */
const beginCharge = async (port: number, customer: string) => {
  const socket = await connect(port)
  const response = text(socket).catch(String)
  socket.write(`POST /customers/${customer}/charge HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n`)
  return async () => {
    socket.setTimeout(graceMillis, () => socket.destroy())
    socket.write("content-length: 0\r\n\r\n")
    return Number((await response).split(" ")[1])
  }
}

export const assertDeploys = async ({ exitCode, file, hasQueue = false, status }: Deploy) => {
  const redis = await startRedis()
  onTestFinished(() => redis.stop())
  const client = new Redis(redis.url)
  onTestFinished(() => client.disconnect())
  const locks = DlockPromise.make({ url: redis.url })
  onTestFinished(() => locks.close())
  const payments = await startPayments()
  const schedule = await Effect.runPromise(dueTick(redis, "nightly"))

  const start = async () => {
    const port = await freePort()
    const env = { PORT: `${port}`, REDIS_URL: redis.url, PAYMENTS_URL: payments.url, SCHEDULE: schedule }
    const worker = spawnWorker(file, { env })
    onTestFinished(async ({ task }) => {
      await worker.kill()
      if (task.result?.state === "fail") console.log(worker.output().slice(-2_000))
    })
    await waitFor(async () => await post(port, "/nothing") === 404, 60_000)
    const countOf = (report: Report) => worker.messages.filter((message) => message === report).length
    return { ...worker, countOf, port }
  }
  type Process = Awaited<ReturnType<typeof start>>
  const cronRunsOf = ({ countOf }: Process) => countOf("cron started") - countOf("cron stopped")

  const first = await start()
  await waitFor(() => cronRunsOf(first) === 1)
  const [second, third, fourth] = await Promise.all([start(), start(), start()])
  const processes = [first, second, third, fourth]

  /** Charges again and again on one connection, as a load balancer does, until the port is closed. */
  const keepBusy = async ({ port }: Process, customer: string, hasClosed: () => boolean) => {
    const agent = new http.Agent({ keepAlive: true })
    const answers: Array<number | string | undefined> = []
    let servedAfterClosing = 0
    while (answers.at(-1) !== "ECONNREFUSED") {
      const isLate = hasClosed()
      answers.push(await charge(port, customer, { agent }))
      if (isLate && answers.at(-1) === status) servedAfterClosing++
      expect(servedAfterClosing, "requests that a connection got through after the port had closed").toBeLessThan(2)
    }
    // Closing can reset a connection before its request is read. The count of charges shows whether it was.
    return answers.filter((answer) => typeof answer === "number")
  }

  const replace = async (old: Process, next: Process, signal: NodeJS.Signals, hasOpenSockets: boolean) => {
    const [busy, slow, left] = [`busy-${old.pid}`, `slow-${old.pid}`, `left-${old.pid}`]
    let hasClosed = false
    const busyClients = Promise.all([1, 2, 3].map(() => keepBusy(old, busy, () => hasClosed)))
    void busyClients.catch(() => {}) // it is awaited below
    // Neither of these ends by itself, which adds 7 seconds.
    if (hasOpenSockets) await Promise.all([connect(old.port), openWebSocket(old.port)])
    const finishSlowCharge = await beginCharge(old.port, slow)
    await waitFor(() => payments.countOf(busy) > 3)

    // This client gives up during its charge, and retries on the new process.
    const finishCharge = payments.hold(left)
    const tab = new AbortController()
    void charge(old.port, left, { signal: tab.signal })
    await waitFor(() => payments.countOf(left) === 1)
    tab.abort()
    if (hasQueue) expect(await post(old.port, "/customers/queued/invoices", {}, { count: invoicesPerRound })).toBe(201)

    const exit = Promise.race([old.kill(signal), setTimeout(graceMillis, "still running", { ref: false })])
    await waitFor(async () => !await isListening(old.port))
    hasClosed = true
    void old.kill(signal) // npm repeats a signal
    // The slow request keeps the server open, and the cron job must not wait for that.
    await waitFor(() => cronRunsOf(old) === 0 && processes.some((one) => cronRunsOf(one) === 1))
    expect(await finishSlowCharge(), "the status of a request that was still arriving").toBe(status)
    const statuses = (await busyClients).flat()
    expect(statuses, "one success for each charge").toEqual(Array(payments.countOf(busy)).fill(status))

    const retry = charge(next.port, left)
    await waitFor(async () => payments.countOf(left) === 2 || (await locks.inspect(`customer:${left}`)).waiting === 1)
    // No event says that a process is waiting. One that does not wait gets this long to close its database or exit.
    await setTimeout(1_000)
    finishCharge()
    expect(await retry, "the status of the retry").toBe(status)
    expect(await exit).toEqual({ code: exitCode, signal: null })
    await waitFor(() => old.countOf("database closed") === 1)
  }

  await replace(first, third, "SIGTERM", false)
  await replace(second, fourth, "SIGINT", true)

  if (hasQueue) {
    const [completed, failed] = [
      () => client.zcard("bull:invoices:completed"),
      () => client.zcard("bull:invoices:failed")
    ]
    await waitFor(async () => await completed() + await failed() === 2 * invoicesPerRound)
    expect([await failed(), payments.countOf("queued")]).toEqual([0, 2 * invoicesPerRound])
  }
  expect(payments.overlaps, "customers whose charges overlapped").toEqual([])
  const recorded = () => processes.reduce((sum, one) => sum + one.countOf("recorded"), 0)
  await expect.poll(recorded, { message: "recorded charges", timeout: 5_000 }).toBe(payments.started.length)
}
