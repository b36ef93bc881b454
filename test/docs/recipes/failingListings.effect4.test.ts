/** The listings of leaders, cron jobs and handlers as processes, with a job that throws, and in an outage. */
import { DlockPromise } from "effect-dlock"
import * as fs from "node:fs"
import { setTimeout } from "node:timers/promises"
import type { TestContext } from "vitest"
import { afterAll, expect, it, vi } from "vitest"
import { bundle } from "../../support/bundle.js"
import { startProxy } from "../../support/proxy.js"
import { freePort, startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import { listingsOf, textOf } from "../listings.js"

// They wait most of the time.
vi.setConfig({ maxConcurrency: 20 })

const root = new URL("../../../", import.meta.url)
const folder = new URL(`test/docs/recipes/.blocks-failing-${process.pid}/`, root)
fs.mkdirSync(folder, { recursive: true })
afterAll(() => fs.rmSync(folder, { recursive: true }))

const example = (name: string) => textOf(`examples/${name}.ts`)
const listing = (page: string, index: number) => listingsOf(`docs/${page}.md`)[index]!

const edited = (code: string, from: string | RegExp, to: string): string => {
  expect(code).toMatch(from)
  return code.replace(from, to)
}

/** `step` stands for the user's work. It reports the phase of the test, and throws in the phase "broken". */
const prelude = `
let phase = "started"
process.on("message", (next) => phase = next)
const step = () => {
  if (phase === "broken") throw new Error("HTTP 502")
  process.send(phase)
}
globalThis.fetch = async () => phase === "broken" ? Response.json({}, { status: 502 }) : Response.json([step()])
`

const start = async (name: string, code: string, { onTestFinished }: TestContext) => {
  const redis = await startRedis()
  onTestFinished(() => redis.stop())
  const proxy = await startProxy(redis.port)
  onTestFinished(() => proxy.close())
  const source = new URL(`${name}.ts`, folder)
  fs.writeFileSync(source, prelude + code.replace("redis://localhost:6379", proxy.url).replace("0 3 *", "* * * *"))
  await bundle(source, new URL(`${name}/`, folder))
  const env = { REDIS_URL: proxy.url, PORT: String(await freePort()) }
  const worker = spawnWorker(new URL(`${name}/${name}.js`, folder), { env })
  onTestFinished(async () => void await worker.kill())
  const untilSent = (text: string) => worker.next((message) => message === text, 60_000)
  return { env, proxy, redis, untilSent, worker }
}

const effectStep = (code: string) => edited(code, /Effect\.log\(.*?\)/, "Effect.sync(step)")
const imports = `import { Effect as E, Layer as L } from "effect"\nimport * as D from "effect-dlock"\n`
const launch = (layer: string) =>
  `${imports}E.runPromise(E.provide(L.launch(${layer}), D.Dlock.layerRedis({ url: process.env.REDIS_URL })))`
const locks = `${imports}const locks = D.DlockPromise.make({ url: process.env.REDIS_URL })\n`
const steps = "E.forever(E.delay(E.sync(step), 200))"

const daemons = {
  effectLeader: effectStep(listing("leaders", 0)),
  promiseLeader: edited(listing("leaders", 1), /console\.log\(.*\)/, "step()"),
  effectCron: effectStep(listing("cron", 0)),
  promiseCron: listing("cron", 1),
  effectHandler: effectStep(listing("web-servers", 0)) +
    launch("L.effectDiscard(E.forever(E.delay(E.exit(charge), 200)))"),
  cronExample: example("cron") + launch("layerReport(() => E.sync(step))"),
  promiseCronExample: edited(example("promiseCron"), /await setTimeout.*/, "step()"),
  consumer: example("leader") + launch(`layerConsumer("key", E.succeed({ run: ${steps}, close: E.void }))`),
  promiseConsumer: `${example("promiseLeader")}${locks}lead(locks, "key", (stop = new AbortController()) => ({
    run: () => E.runPromise(${steps}, stop),
    close: async () => stop.abort()
  }))`,
  partitions: example("partitions") + launch(`L.effectDiscard(spread("key", 1, () => ${steps}))`),
  scheduler: `${example("promiseScheduler")}${locks}setInterval(() => onTick(locks, String(Date.now()), step), 1_000)`
}

/** Longer than the default `ttl` and `commandTimeout`, so locks are lost and calls fail. */
const outageMillis = 11_000

it.concurrent.for(Object.entries(daemons))(
  "%s logs a job that throws and an outage, and works again after each",
  async ([name, code], context) => {
    const { proxy, untilSent, worker } = await start(name, code, context)
    await untilSent("started")
    worker.send("broken")
    await waitFor(() => worker.output().includes("Error: HTTP 502"))
    worker.send("mended")
    await untilSent("mended")

    const logged = worker.output().length
    proxy.refuse()
    proxy.killAll()
    await setTimeout(outageMillis)
    await waitFor(() => worker.output().includes("Redis", logged))
    worker.send("reconnected")
    proxy.accept()
    await untilSent("reconnected")
  }
)

it.concurrent.for(["express", "fastify"])(
  "%s does not say that nothing was charged if a call inside the job fails after the charge",
  async (name, context) => {
    const then = `$&.then(() => locks.withLock("balance", () => {}, { wait: 0 }))`
    const { env, redis, untilSent } = await start(name, edited(example(name), /post\("charges".*?\)/, then), context)
    const origin = `http://127.0.0.1:${env.PORT}`
    await waitFor(() => fetch(origin), 60_000)
    await using other = DlockPromise.make({ url: redis.url })
    const response = await other.withLock("balance", () => fetch(`${origin}/customers/7/charge`, { method: "POST" }))
    await untilSent("started")
    expect([response.status, await response.text()]).toEqual([500, expect.stringContaining("may have been made")])
  }
)

it.concurrent("fastify keeps the library's errors out of the responses of routes that do not catch them", async (context) => {
  const routes = `
    const untilAborted = ({ signal }) => new Promise((_, reject) => signal.onabort = () => reject(signal.reason))
    app.get("/busy", () => locks.withLock("secret:busy", () => {}, { wait: 0 }))
    app.get("/lost", () => locks.withLock("secret:lost", untilAborted, { maxHold: 100 }))
    app.get("/slow", () => locks.fanout("secret:slow", untilAborted, { maxRun: 100 }))
    $&`
  const { env, redis, worker } = await start(
    "errors",
    edited(example("fastify"), "collectDefaultMetrics()", routes),
    context
  )
  const origin = `http://127.0.0.1:${env.PORT}`
  await waitFor(() => fetch(origin), 60_000)
  await using other = DlockPromise.make({ url: redis.url })
  for (const route of ["busy", "lost", "slow"]) {
    const response = await other.withLock("secret:busy", () => fetch(`${origin}/${route}`))
    expect([response.status, await response.text()]).toEqual([500, ""])
    await waitFor(() => worker.output().includes(`secret:${route}`))
  }
})
