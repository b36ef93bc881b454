/** SIGTERM under load, for each web server of docs/web-servers.md. They all have the same routes. */
import { assert } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import * as http from "node:http"
import * as net from "node:net"
import { onTestFinished, vi } from "vitest"
import { freePort } from "../support/redisServer.js"
import { spawnWorker } from "../support/workers.js"

export const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 25_000, interval: 20 })

const isListening = (port: number): Promise<boolean> => {
  const socket = net.connect(port, "127.0.0.1")
  return once(socket, "connect").then(() => true, () => false).finally(() => socket.destroy())
}

/** Starts a server, and a payment service that answers nothing until that server is shutting down. */
export const startStalled = async (file: string | URL, url: string) => {
  const stalled: Array<http.ServerResponse> = []
  let isStalled = true
  const payments = http.createServer((_, response) => isStalled ? stalled.push(response) : response.end("{}"))
  onTestFinished(() => payments.close().closeAllConnections())
  await once(payments.listen(0, "127.0.0.1"), "listening")
  const port = await freePort()
  const paymentsUrl = `http://127.0.0.1:${(payments.address() as net.AddressInfo).port}`
  const worker = spawnWorker(file, { env: { PORT: `${port}`, REDIS_URL: url, PAYMENTS_URL: paymentsUrl } })
  const dlock = ManagedRuntime.make(Dlock.layerRedis({ url }))
  // Like a load balancer, this client never closes an idle connection.
  const agent = new http.Agent({ keepAlive: true })
  onTestFinished(async ({ task }) => {
    await Promise.all([worker.kill(), dlock.dispose()])
    agent.destroy()
    if (task.result?.state === "fail") console.log(worker.output())
  })
  await eventually(async () => assert.isTrue(await isListening(port)))

  /** Resolves when the server has accepted the request. Its handler runs only after `finish` has sent the body. */
  const begin = async (method: string, path: string) => {
    const headers = { "content-type": "application/json", expect: "100-continue" }
    const request = http.request({ host: "127.0.0.1", port, method, path, headers, agent })
    const status = once(request, "response").then(([response]) => response.resume().statusCode, String)
    await once(request, "continue")
    const finish = (body: object = {}) => {
      request.end(JSON.stringify(body))
      return status
    }
    return { finish }
  }

  return {
    begin,
    send: async (method: string, path: string, body?: object) => (await begin(method, path)).finish(body),
    untilStalled: (count: number) => eventually(() => assert.lengthOf(stalled, count)),
    untilLock: (key: string, expected: { readonly holders: number; readonly waiting: number }) =>
      eventually(async () => {
        const { holders, waiting } = await dlock.runPromise(Dlock.inspect(key))
        assert.deepStrictEqual({ holders: holders.length, waiting }, expected)
      }),
    /** Sends the signal, and repeats it once the port is closed or a waiter for the key has been turned away. */
    terminate: async (key: string, signal: NodeJS.Signals = "SIGTERM") => {
      const inspect = () => dlock.runPromise(Dlock.inspect(key))
      const { waiting } = await inspect()
      void worker.kill(signal)
      await eventually(async () => assert.isTrue(!await isListening(port) || (await inspect()).waiting < waiting))
      void worker.kill(signal)
      assert.lengthOf((await inspect()).holders, 1)
    },
    resumePayments: () => {
      isStalled = false
      for (const response of stalled) response.end("{}")
    },
    /** Checks that the process ends by itself, and leaves the key free. */
    assertExit: async (key: string) => {
      const limit = setTimeout(() => void worker.kill(), 25_000)
      assert.deepStrictEqual(await worker.exited.finally(() => clearTimeout(limit)), { code: 0, signal: null })
      assert.isEmpty((await dlock.runPromise(Dlock.inspect(key))).holders)
    }
  }
}

/** At the signal, one request holds a lock, nine wait for it, one has yet to ask for it, and one has yet to `forget`. */
export const assertNoRequestFails = async (
  file: string | URL,
  url: string,
  postStatus: number,
  signal?: NodeJS.Signals
): Promise<void> => {
  const server = await startStalled(file, url)
  const id = randomUUID()
  const key = `customer:${id}`
  const locks = DlockPromise.make({ url })
  onTestFinished(() => locks.close())
  const cachedPrice = (price: string) => locks.fanout(`price:${id}`, async () => price, { keep: "1 hour" })
  await cachedPrice("old")

  const late = await server.begin("POST", `/customers/${id}/charge`)
  const update = server.send("PUT", `/prices/${id}`)
  const charges = Array.from({ length: 10 }, () => server.send("POST", `/customers/${id}/charge`))
  await server.untilStalled(2)
  await server.untilLock(key, { holders: 1, waiting: 9 })
  assert.strictEqual(await cachedPrice("new"), "old")

  await server.terminate(key, signal)
  server.resumePayments()
  assert.deepStrictEqual({
    charges: await Promise.all(charges),
    update: await update,
    late: await late.finish(),
    price: await cachedPrice("new")
  }, { charges: charges.map(() => postStatus), update: 204, late: postStatus, price: "new" })

  // Each of the 12 connections may serve one more request, but a busy client must not keep the server alive.
  const updateAgain = () => server.send("PUT", `/prices/${id}`).catch(({ code }) => code)
  for (let i = 0; i < 12; i++) assert.oneOf(await updateAgain(), [204, "ECONNREFUSED"])
  assert.strictEqual(await updateAgain(), "ECONNREFUSED")
  await server.assertExit(key)
}
