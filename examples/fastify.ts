import { DlockPromise } from "effect-dlock"
import Fastify from "fastify"
import { Redis } from "ioredis"
import { collectDefaultMetrics, register } from "prom-client"

/** The work that must not run twice at the same time. Replace it with your own. */
const charge = async (customer: string, order: unknown, signal: AbortSignal) => {
  const url = `${process.env["PAYMENTS_URL"]}/charges/${encodeURIComponent(customer)}`
  const response = await fetch(url, { method: "POST", body: JSON.stringify(order), signal })
  if (!response.ok) throw new Error(`The payment service answered ${response.status}`)
  return response.json()
}

const app = Fastify({ logger: true }) // pino
const redis = new Redis(process.env["REDIS_URL"] ?? "redis://localhost:6379")
const locks = DlockPromise.make({ client: redis, logger: app.log })

app.post<{ Params: { id: string } }>("/customers/:id/charge", (request, reply) => {
  // Not `request.signal`, which Fastify aborts as soon as it has read the body.
  const disconnected = new AbortController()
  reply.raw.on("close", () => disconnected.abort())
  return locks.withLock(
    `customer:${request.params.id}`,
    ({ signal }) => charge(request.params.id, request.body, signal),
    { wait: "5 seconds", signal: disconnected.signal }
  )
})

collectDefaultMetrics()
app.get("/metrics", async () => await register.metrics() + await locks.metrics())

// `onClose` runs after the last request has ended, which is too late for those that wait for a lock.
app.addHook("preClose", () => locks.close())
app.addHook("onClose", () => redis.quit())
process.once("SIGTERM", () => app.close())

await app.listen({ port: Number(process.env["PORT"] ?? 3000) })
