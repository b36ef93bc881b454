/**
 * Two services that never import Effect, built from the packed edition for Effect 4: Nest as CommonJS with Jest and node-redis, and
 * examples/fastify.ts as an ES module with Vitest and ioredis. Their other packages are pinned in `services`.
 */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import * as fs from "node:fs"
import type { ServerResponse } from "node:http"
import { createServer } from "node:http"
import { createRequire } from "node:module"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import { json } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import ts from "typescript"
import { onTestFinished } from "vitest"
import { findOr404 } from "../../examples/promiseNotFound.js"
import type { RedisServer } from "../support/redisServer.js"
import { freePort, startRedis } from "../support/redisServer.js"
import { spawnWorker } from "../support/workers.js"
import { bin, editions, failure, filesIn, link, root, run, workspace } from "./consumers.js"
import { npm, pack } from "./installed.js"
import { eventually, startStalled } from "./shutdown.js"

interface Service {
  readonly name: string
  /** The sources that its folder in `services` does not have, by their names. */
  readonly sources: Readonly<Record<string, string>>
  readonly testCommand: readonly [string, ...ReadonlyArray<string>]
  /** The status of a POST that has succeeded. */
  readonly status: number
}

const read = (...file: ReadonlyArray<string>) => fs.readFileSync(path.resolve(root, ...file), "utf8")

const jest = ["node_modules/.bin/jest", "--no-cache", "--rootDir=dist"] as const
const [, jestOptions] = /`NODE_OPTIONS=(.*?)`/.exec(read("docs/compatibility.md")) ?? []

const nest: Service = {
  name: "nest",
  sources: { "nestShutdown.ts": read("examples/nestShutdown.ts") },
  testCommand: ["env", `NODE_OPTIONS=${jestOptions}`, ...jest, "--json", "--outputFile=report.json"],
  status: 201
}

const fastify: Service = {
  name: "fastify",
  sources: {
    "main.ts": read("examples/fastify.ts"),
    "timers.spec.ts": read("test/package/services/nest/src/timers.spec.ts")
      .replace("@jest/globals", "vitest").replaceAll("jest", "vi")
  },
  testCommand: ["node_modules/.bin/vitest", "run", "--reporter=json", "--outputFile=report.json", "--dir=src"],
  status: 200
}

const folderOf = ({ name }: Service) => path.join(workspace, name)

/** Installs and compiles a service, and returns its type errors. */
const build = async (service: Service): Promise<string> => {
  const folder = folderOf(service)
  fs.cpSync(path.join(root, "test/package/services", service.name), folder, { recursive: true })
  fs.mkdirSync(path.join(folder, "src"), { recursive: true })
  for (const [name, source] of Object.entries(service.sources)) fs.writeFileSync(path.join(folder, "src", name), source)
  await npm(folder, "--prefer-offline", "--ignore-scripts", await pack("./dist/effect4"))
  return run(folder, bin("tsc")).catch(String)
}

let server: RedisServer
const typeErrors = new Map<Service, string>()

beforeAll(async () => {
  // The library warns about this policy, so that each service has something to log.
  server = await startRedis({ args: ["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"] })
  await Promise.all([nest, fastify].map(async (service) => typeErrors.set(service, await build(service))))
})

afterAll(async () => {
  await server.stop()
  fs.rmSync(workspace, { recursive: true, force: true })
})

/** Starts a service, and the payment service that it calls. */
const start = async (service: Service) => {
  /** The test answers them. */
  const charges: Array<{ readonly order: unknown; readonly response: ServerResponse }> = []
  const payments = createServer(async (request, response) => charges.push({ order: await json(request), response }))
  onTestFinished(() => payments.close().closeAllConnections())
  await once(payments.listen(0, "127.0.0.1"), "listening")
  const port = await freePort()
  const worker = spawnWorker(path.join(folderOf(service), "dist/main.js"), {
    env: {
      PORT: `${port}`,
      REDIS_URL: server.url,
      PAYMENTS_URL: `http://127.0.0.1:${(payments.address() as AddressInfo).port}`
    }
  })
  onTestFinished(async ({ task }) => {
    await worker.kill()
    if (task.result?.state === "fail") console.log(worker.output())
  })
  const metrics = () => fetch(`http://127.0.0.1:${port}/metrics`).then((response) => response.text())
  await eventually(metrics)

  const dlock = ManagedRuntime.make(Dlock.layerRedis({ url: server.url }))
  onTestFinished(() => dlock.dispose())
  const customer = randomUUID()
  const key = `customer:${customer}`
  const inspect = () => dlock.runPromise(Dlock.inspect(key))
  return {
    worker,
    metrics,
    charges,
    charge: (amount: number, signal: AbortSignal | null = null) =>
      fetch(`http://127.0.0.1:${port}/customers/${customer}/charge`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ amount }),
        signal
      }).then(({ status }) => status, () => 0),
    forceRelease: () => dlock.runPromise(Dlock.forceRelease(key)),
    untilCharges: (count: number) => eventually(() => assert.lengthOf(charges, count)),
    untilWaiting: (count: number) => eventually(async () => assert.strictEqual((await inspect()).waiting, count))
  }
}

const suite = (service: Service): void => {
  const folder = folderOf(service)

  it("It compiles, and imports nothing of Effect", () => {
    assert.strictEqual(typeErrors.get(service), "")
    const imports = filesIn(path.join(folder, "src"), /\.ts$/)
      .flatMap((file) => ts.preProcessFile(read(file), true, true).importedFiles.map(({ fileName }) => fileName))
    assert.deepStrictEqual([...new Set(imports.filter((name) => name.includes("effect")))], ["effect-dlock"])
    assert.strictEqual(read(folder, "dist/main.js").includes(`require("effect-dlock")`), service === nest)
  })

  it("Its own tests pass with fake timers", async () => {
    await run(folder, ...service.testCommand)
    const { numPassedTests } = JSON.parse(fs.readFileSync(path.join(folder, "report.json"), "utf8"))
    assert.strictEqual(numPassedTests, 3)
  })

  it("A POST with a body waits for the lock, and one that disconnects leaves the queue", async () => {
    const { charge, charges, metrics, untilCharges, untilWaiting } = await start(service)
    const first = charge(1)
    await untilCharges(1)
    const tab = new AbortController()
    void charge(2, tab.signal)
    await untilWaiting(1)
    tab.abort()
    await untilWaiting(0)
    const third = charge(3)
    await untilWaiting(1)
    charges[0]?.response.end("{}")
    await untilCharges(2)
    charges[1]?.response.end("{}")
    assert.deepStrictEqual(await Promise.all([first, third]), [service.status, service.status])
    assert.deepStrictEqual(charges.map(({ order }) => order), [{ amount: 1 }, { amount: 3 }])

    const lines = (await metrics()).split("\n")
    assert.include(lines, "# TYPE process_cpu_seconds_total counter")
    assert.include(lines, `dlock_acquire_total{kind="lock",outcome="Acquired"} 2`)
    // The queue would also have emptied at the end of `wait`.
    assert.include(lines, `dlock_acquire_total{kind="lock",outcome="Interrupted"} 1`)
    assert.deepStrictEqual(lines.filter((line) => !/^(|# (HELP|TYPE) .*|\w+(\{.*\})? \S+)$/.test(line)), [])
  })

  it("A lost lock aborts the charge, and a warning of the library is a line of pino", async () => {
    const { charge, charges, forceRelease, untilCharges, worker } = await start(service)
    const lost = charge(1)
    await untilCharges(1)
    await forceRelease()
    assert.strictEqual(await lost, 500)
    await eventually(() => assert.isTrue(charges[0]?.response.destroyed))
    await eventually(() => {
      const lines = worker.output().split("\n").filter((line) => line.startsWith("{")).map((line) => JSON.parse(line))
      const [line] = lines.filter((line) => line.package === "effect-dlock")
      assert.include(line, { level: 40, pid: worker.pid })
      assert.match(line.msg, /^Redis may evict locks/)
    })
  })
}

for (const service of [nest, fastify]) describe(`the ${service.name} service`, () => suite(service))

it("`console`, Nest's `Logger`, pino and winston each print a warning in their own format", async () => {
  const output = await run(folderOf(nest), process.execPath, "dist/loggers.js")
  assert.match(output, /^effect-dlock: .*`console`$/m)
  assert.match(output, /WARN.*\[Locks\].*effect-dlock: .*`nest`/)
  assert.match(output, /^\{"level":40,.*"package":"effect-dlock","msg":".*`pino`"\}$/m)
  assert.match(output, /^\{"level":"warn","message":"effect-dlock: .*`winston`"\}$/m)
})

it("SIGTERM fails no job of Nest's BullMQ worker, and leaves its backlog in the queue", async () => {
  // On the shared server, the workers of other tests would take the backlog.
  const own = await startRedis()
  onTestFinished(() => own.stop())
  const redis = new Redis(own.url)
  onTestFinished(() => redis.disconnect())
  const service = await startStalled(path.join(folderOf(nest), "dist/main.js"), own.url)
  assert.strictEqual(await service.send("POST", "/customers/42/invoices", { count: 500 }), 201)
  await service.untilLock("customer:42", { holders: 1, waiting: 4 })

  await service.terminate("customer:42")
  service.resumePayments()
  await service.assertExit("customer:42")
  assert.strictEqual(await redis.zcard("bull:invoices:failed"), 0)
  const completed = await redis.zcard("bull:invoices:completed")
  assert.isAtLeast(completed, 5)
  assert.strictEqual(await redis.llen("bull:invoices:wait"), 500 - completed)
})

it("Concurrent requests for a missing row all get Nest's 404, in two instances", async () => {
  const load = createRequire(path.join(folderOf(nest), "package.json"))
  const [{ Controller, Get, Module, NotFoundException }, { NestFactory }] = ["common", "core"]
    .map((name) => load(`@nestjs/${name}`))
  const instances = [1, 2].map(() => DlockPromise.make({ url: server.url }))
  onTestFinished(async () => void await Promise.all(instances.map((locks) => locks.close())))

  const statusesOf = async (
    find: (locks: DlockPromise.Instance, query: () => Promise<undefined>) => Promise<unknown>
  ) => {
    let requests = 0
    // The query ends when all requests are waiting for it.
    const query = () => eventually(() => assert.strictEqual(requests, 6)).then(() => sleep(200, undefined))
    class Users {
      get() {
        return find(instances[requests++ % 2]!, query)
      }
    }
    Get()(Users.prototype, "get", Object.getOwnPropertyDescriptor(Users.prototype, "get"))
    Controller()(Users)
    class App {}
    Module({ controllers: [Users] })(App)
    const app = await NestFactory.create(App, { logger: false })
    onTestFinished(() => app.close())
    await app.listen(0, "127.0.0.1")
    const url = await app.getUrl()
    return new Set(await Promise.all(Array.from({ length: 6 }, async () => (await fetch(url)).status)))
  }

  const outside = await statusesOf((locks, query) => findOr404(locks, 1, query, () => new NotFoundException()))
  const inside = (localErrors: boolean) =>
    statusesOf((locks, query) =>
      locks.fanout("user:2", () => query().then(() => Promise.reject(new NotFoundException())), { localErrors })
    )
  assert.deepStrictEqual(
    [outside, await inside(true), await inside(false)],
    [[404], [404], [404, 500]].map((one) => new Set(one))
  )
})

it("A lock in a Nest interceptor covers the handler only if its job awaits `next.handle()`", async () => {
  const load = createRequire(path.join(folderOf(nest), "package.json"))
  const [{ Controller, Get, Module, UseInterceptors }, { NestFactory }] = [load("@nestjs/common"), load("@nestjs/core")]
  const { from, lastValueFrom } = load("rxjs")
  await using locks = DlockPromise.make({ url: server.url })

  const holdersDuringHandler = async (intercept: (key: string, next: { handle(): unknown }) => unknown) => {
    const key = randomUUID()
    class Shop {
      async get() {
        return (await locks.inspect(key)).used
      }
    }
    const interceptor = { intercept: (_: unknown, next: { handle(): unknown }) => intercept(key, next) }
    for (const decorate of [Get(), UseInterceptors(interceptor)]) {
      decorate(Shop.prototype, "get", Object.getOwnPropertyDescriptor(Shop.prototype, "get"))
    }
    Controller()(Shop)
    class App {}
    Module({ controllers: [Shop] })(App)
    const app = await NestFactory.create(App, { logger: false })
    onTestFinished(() => app.close())
    await app.listen(0, "127.0.0.1")
    return (await fetch(await app.getUrl())).json()
  }

  assert.deepStrictEqual([
    await holdersDuringHandler((key, next) => locks.withLock(key, () => next.handle())),
    await holdersDuringHandler((key, next) => from(locks.withLock(key, () => lastValueFrom(next.handle()))))
  ], [0, 1])
})

it("An idle BullMQ that shares the client tolerates the `socketTimeout` of the examples", async () => {
  const { Queue, Worker } = createRequire(path.join(folderOf(nest), "package.json"))("bullmq")
  const advised = Number(/socketTimeout: ([\d_]+)/.exec(read("examples/fastify.ts"))?.[1]?.replaceAll("_", ""))

  /** One worker has an empty queue, and the other waits for a delayed job, which makes it block for longer. */
  const errorsWith = async (socketTimeout: number) => {
    const errors: Array<string> = []
    const note = ({ message }: Error) => errors.push(message)
    const connection = new Redis(server.url, { socketTimeout, maxRetriesPerRequest: null }).on("error", note)
    const locks = DlockPromise.make({ client: connection })
    const queue = new Queue(randomUUID(), { connection }).on("error", note)
    const job = () => locks.withLock(queue.name, () => {})
    const [idle, waiting] = [randomUUID(), queue.name]
      .map((name) => new Worker(name, job, { connection }).on("error", note))
    await queue.add("later", {}, { delay: advised + 2_000 })
    await new Promise((resolve) => waiting.once("completed", resolve))
    for (const user of [idle, waiting, queue, locks]) await user.close()
    connection.disconnect()
    return errors
  }

  const [tolerated, tooShort] = await Promise.all([errorsWith(advised), errorsWith(9_000)])
  assert.deepStrictEqual(tolerated, [])
  assert.match(tooShort.join(), /Socket timeout/)
}, 60_000)

it("Without the option in docs/compatibility.md, Jest cannot require the edition for Effect 4", async () => {
  const error = await failure(run(folderOf(nest), ...jest))
  assert.include(error, "needs-effect-4")
  assert.match(error, /Cannot use import statement outside a module|Must use import to load ES Module/)
})

it("Jest needs no option for the edition for Effect 3", async () => {
  const folder = link(editions.find(({ major }) => major === 3)!)
  fs.writeFileSync(path.join(folder, "package.json"), JSON.stringify({ type: "commonjs" }))
  fs.cpSync(path.join(folderOf(nest), "dist/timers.spec.js"), path.join(folder, "timers.spec.js"))
  const report = await run(folder, path.join(folderOf(nest), jest[0]), "--no-cache", "--json")
  assert.strictEqual(JSON.parse(report).numPassedTests, 3)
})
