/** The service of examples/fastify.ts in Nest, as CommonJS, with node-redis and a BullMQ worker. */
import { BullModule, InjectQueue, Processor, WorkerHost } from "@nestjs/bullmq"
import type { OnModuleDestroy, OnModuleInit } from "@nestjs/common"
import { Body, Controller, Get, HttpCode, Inject, Injectable, Module, Param, Post, Put, Res } from "@nestjs/common"
import { NestFactory } from "@nestjs/core"
import type { Job, Queue } from "bullmq"
import { createNodeRedisClient, RedisConnection } from "bullmq"
import { DlockPromise } from "effect-dlock"
import type { Response } from "express"
import { pino } from "pino"
import { collectDefaultMetrics, register } from "prom-client"
import { createClient } from "redis"
import { shutDownOnSignal } from "./nestShutdown.js"

const post = async (resource: string, id: string, body: unknown, signal: AbortSignal | null = null) => {
  const url = `${process.env["PAYMENTS_URL"]}/${resource}/${encodeURIComponent(id)}`
  const response = await fetch(url, { method: "POST", body: JSON.stringify(body), signal })
  return response.json()
}

@Injectable()
class Locking implements OnModuleInit, OnModuleDestroy {
  readonly #client = createClient({ url: process.env["REDIS_URL"] })
  readonly locks = DlockPromise.make({ client: this.#client, logger: pino() })
  readonly nightly = this.locks.cron("nightly", "0 3 * * *", () => console.log("cleaning up"), {
    maxRun: "30 minutes",
    recover: true
  })

  async onModuleInit() {
    await this.#client.connect()
  }

  onModuleDestroy() {
    this.#client.destroy()
    // Close your database here.
  }
}

@Processor("invoices", { concurrency: 5 })
class Invoices extends WorkerHost {
  constructor(@Inject(Locking) private readonly locking: Locking) {
    super()
  }

  async process({ data: { id } }: Job<{ id: string }>) {
    await this.locking.locks.withLock(`customer:${id}`, ({ signal }) => post("invoices", id, {}, signal))
    await this.locking.locks.forget(`balance:${id}`)
  }
}

@Controller()
class Charges {
  constructor(
    @Inject(Locking) private readonly locking: Locking,
    @InjectQueue("invoices") private readonly invoices: Queue
  ) {}

  @Post("customers/:id/charge")
  charge(@Param("id") id: string, @Body() order: unknown, @Res({ passthrough: true }) response: Response) {
    const disconnected = new AbortController()
    response.on("close", () => disconnected.abort())
    return this.locking.locks.withLock(
      `customer:${id}`,
      ({ signal }) => post("charges", id, order, signal),
      { wait: "5 seconds", signal: disconnected.signal, abortJob: false }
    )
  }

  @Post("customers/:id/invoices")
  async enqueue(@Param("id") id: string, @Body("count") count: number) {
    await this.invoices.addBulk(Array.from({ length: count }, () => ({ name: "send", data: { id } })))
  }

  @Put("prices/:sku")
  @HttpCode(204)
  async setPrice(@Param("sku") sku: string, @Body() price: unknown) {
    await post("prices", sku, price)
    await this.locking.locks.forget(`price:${sku}`)
  }

  @Get("metrics")
  async metrics() {
    return await register.metrics() + await this.locking.locks.metrics()
  }
}

// The root module is the worst place for `Locking`: all its shutdown hooks run before BullMQ stops the worker.
@Module({
  imports: [BullModule.forRoot({ connection: {} }), BullModule.registerQueue({ name: "invoices" })],
  controllers: [Charges],
  providers: [Locking, Invoices]
})
class App {}

const main = async () => {
  const app = await NestFactory.create(App)
  await app.listen(process.env["PORT"]!, "127.0.0.1")
  const { locks, nightly } = app.get(Locking)
  shutDownOnSignal({ app, locks, cronJobs: [nightly], workers: [app.get(Invoices).worker] })
}

RedisConnection.clientFactory = () => createNodeRedisClient(createClient({ url: process.env["REDIS_URL"] }))
collectDefaultMetrics()
void main()
