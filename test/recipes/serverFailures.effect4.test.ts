/** The two web servers of `examples`, when their work throws and when a key stays busy. */
import { DlockPromise } from "effect-dlock"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { expect, inject, it, onTestFinished } from "vitest"
import { freePort } from "../support/redisServer.js"
import { waitFor } from "../support/redisSpy.js"
import { spawnWorker } from "../support/workers.js"

it.each([
  "express",
  "fastify"
])("examples/%s.ts logs a failed charge, answers 503 for a busy key, and serves the retry", async (name) => {
  let charges = 0
  const payments = createServer((_, response) => response.writeHead(++charges === 1 ? 502 : 200).end("{}"))
  await once(payments.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => payments.close().closeAllConnections())
  const env = {
    NODE_ENV: "production", // Express logs no errors in tests
    HOST: "127.0.0.1",
    PORT: String(await freePort()),
    REDIS_URL: inject("redisUrl"),
    PAYMENTS_URL: `http://127.0.0.1:${(payments.address() as AddressInfo).port}`
  }
  const worker = spawnWorker(new URL(`../../examples/${name}.ts`, import.meta.url), { env })
  onTestFinished(async () => void await worker.kill())
  const [url, id] = [`http://127.0.0.1:${env.PORT}`, randomUUID()]
  const charge = async () => (await fetch(`${url}/customers/${id}/charge`, { method: "POST" })).status
  await waitFor(() => fetch(url), 60_000)

  expect(await charge()).toBe(500)
  await waitFor(() => worker.output().includes("The payment service answered 502"))
  await using locks = DlockPromise.make({ url: env.REDIS_URL })
  expect(await locks.withLock(`customer:${id}`, charge)).toBe(503)
  expect(await charge()).toBe(200)
  expect(charges).toBe(2)
}, 90_000)
