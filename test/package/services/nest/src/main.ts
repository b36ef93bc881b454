/** The service of examples/fastify.ts in Nest, as CommonJS and with node-redis. */
import type { BeforeApplicationShutdown, OnApplicationShutdown, OnModuleInit } from "@nestjs/common"
import { Body, Controller, Get, Inject, Injectable, Module, Param, Post, Res } from "@nestjs/common"
import { NestFactory } from "@nestjs/core"
import { DlockPromise } from "effect-dlock"
import type { Response } from "express"
import { pino } from "pino"
import { collectDefaultMetrics, register } from "prom-client"
import { createClient } from "redis"

const charge = async (customer: string, order: unknown, signal: AbortSignal) => {
  const url = `${process.env["PAYMENTS_URL"]}/charges/${encodeURIComponent(customer)}`
  const response = await fetch(url, { method: "POST", body: JSON.stringify(order), signal })
  return response.json()
}

@Injectable()
class Locking implements OnModuleInit, BeforeApplicationShutdown, OnApplicationShutdown {
  readonly #client = createClient({ url: process.env["REDIS_URL"] })
  readonly locks = DlockPromise.make({ client: this.#client, logger: pino() })

  async onModuleInit() {
    await this.#client.connect()
  }

  beforeApplicationShutdown() {
    return this.locks.close()
  }

  onApplicationShutdown() {
    return this.#client.close()
  }
}

@Controller()
class Charges {
  constructor(@Inject(Locking) private readonly locking: Locking) {}

  @Post("customers/:id/charge")
  charge(@Param("id") id: string, @Body() order: unknown, @Res({ passthrough: true }) response: Response) {
    const disconnected = new AbortController()
    response.on("close", () => disconnected.abort())
    return this.locking.locks.withLock(
      `customer:${id}`,
      ({ signal }) => charge(id, order, signal),
      { wait: "5 seconds", signal: disconnected.signal }
    )
  }

  @Get("metrics")
  async metrics() {
    return await register.metrics() + await this.locking.locks.metrics()
  }
}

@Module({ controllers: [Charges], providers: [Locking] })
class App {}

collectDefaultMetrics()
void NestFactory.create(App).then((app) => app.enableShutdownHooks().listen(process.env["PORT"]!, "127.0.0.1"))
