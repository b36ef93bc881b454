import { DlockPromise } from "effect-dlock"
import Fastify from "fastify"
import { Redis } from "ioredis"
import { collectDefaultMetrics, register } from "prom-client"

/** Calls a payment service. Replace it with your own work. */
const post = async (resource: string, id: string, body: unknown, signal: AbortSignal | null = null) => {
  const url = `${process.env["PAYMENTS_URL"]}/${resource}/${encodeURIComponent(id)}`
  const response = await fetch(url, { method: "POST", body: JSON.stringify(body), signal })
  if (!response.ok) throw new Error(`The payment service answered ${response.status}`)
  return response.json()
}

const app = Fastify({ logger: true }) // pino
const redis = new Redis(process.env["REDIS_URL"] ?? "redis://localhost:6379", {
  socketTimeout: 15_000,
  retryStrategy: (attempt) => Math.min(attempt * 100, 1_000)
})
const locks = DlockPromise.make({ client: redis, logger: app.log })

app.post<{ Params: { id: string } }>("/customers/:id/charge", (request, reply) => {
  // Not `request.signal`, which Fastify aborts as soon as it has read the body.
  const disconnected = new AbortController()
  reply.raw.on("close", () => disconnected.abort())
  return locks.withLock(
    `customer:${request.params.id}`,
    ({ signal }) => post("charges", request.params.id, request.body, signal),
    { wait: "5 seconds", signal: disconnected.signal }
  )
})

app.put<{ Params: { sku: string } }>("/prices/:sku", async (request, reply) => {
  await post("prices", request.params.sku, request.body)
  await locks.forget(`price:${request.params.sku}`) // for readers that cache it with `fanout`
  return reply.code(204).send()
})

collectDefaultMetrics()
app.get("/metrics", async () => await register.metrics() + await locks.metrics())

// Without this, a keep-alive connection that was busy at SIGTERM delays `app.close()` until it times out.
app.addHook("onSend", async (_, reply) => {
  if (!app.server.listening) reply.header("connection", "close")
})

// PM2 sends SIGINT. Use `on` rather than `once`, because npm and `timeout` can repeat a signal.
const stopping = new Promise((resolve) => process.on("SIGINT", resolve).on("SIGTERM", resolve))
void stopping.then(async () => {
  await app.close() // first, because the requests in flight still need `locks`
  await locks.close()
  await redis.quit()
})

// The default host, `localhost`, can have two addresses, and `app.close()` waits only for the requests to the first.
await app.listen({ host: process.env["HOST"] ?? "127.0.0.1", port: Number(process.env["PORT"] ?? 3000) })
