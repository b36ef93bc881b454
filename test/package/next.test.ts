/** examples/next from the packed library, built by the real Next.js without Redis, and run standalone. */
import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import * as fs from "node:fs"
import * as path from "node:path"
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest"
import { plainCron } from "../support/plainCron.js"
import { startProxy } from "../support/proxy.js"
import { freePort, startRedis } from "../support/redisServer.js"
import { waitFor } from "../support/until.js"
import { spawnWorker } from "../support/workers.js"
import { root, run, workspace } from "./consumers.js"
import { npm, pack } from "./installed.js"

const app = path.join(workspace, "app")

/** A route that makes the mistake of which docs/frameworks.md warns. */
const sharedCookies = `import { Dlock, DlockPromise } from "effect-dlock"
import { cookies } from "next/headers"
const locks = DlockPromise.make(Dlock.layerMemory)
const customer = async () => (await cookies()).get("customer")?.value
export const POST = async () => new Response(await locks.fanout("id", customer, { keep: "1 hour" }))`

/** A route that uses the example's instance or runtime, and leaves a job behind. */
const givesUp = `import { Effect } from "effect"
import { Dlock } from "effect-dlock"
import { setTimeout } from "node:timers/promises"
import "../../lib/shop"
const options = { keep: "1 hour", linger: "1 minute" }
const job = () => setTimeout(3_000, "finished")
const call = ({ locks, runtime }) => locks
  ? locks.fanout("slow", job, { ...options, signal: AbortSignal.timeout(500) })
  : runtime.runPromise(Effect.timeout(Dlock.fanout("slow", Effect.promise(job), options), 500))
export const POST = async () => new Response(await call(globalThis).catch(({ name }) => name))`

beforeAll(async () => {
  vi.stubEnv("NEXT_TELEMETRY_DISABLED", "1")
  vi.stubEnv("NODE_ENV", undefined)
  vi.stubEnv("REDIS_URL", `redis://127.0.0.1:${await freePort()}`)
  fs.cpSync(path.join(root, "dist/effect4/examples/next"), app, { recursive: true })
  fs.writeFileSync(path.join(app, "next.config.mjs"), `export default { output: "standalone" }`)
  fs.mkdirSync(path.join(app, "app/cookies"))
  fs.writeFileSync(path.join(app, "app/cookies/route.ts"), sharedCookies)
  fs.mkdirSync(path.join(app, "app/gives-up"))
  fs.writeFileSync(path.join(app, "app/gives-up/route.js"), givesUp)
  await npm(app, "--prefer-offline", "--ignore-scripts", await pack("./dist/effect4"))
})

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

const setUp = async (standalone: string) => {
  const redis = await startRedis()
  onTestFinished(() => redis.stop())
  const proxy = await startProxy(redis.port)
  onTestFinished(() => proxy.close())
  const locks = DlockPromise.make({ url: redis.url, prefix: "shop" })
  onTestFinished(() => locks.close())
  const env = { REDIS_URL: proxy.url, HOSTNAME: "127.0.0.1", PORT: String(await freePort()) }
  const origin = `http://127.0.0.1:${env.PORT}`
  const post = (route: string, customer: string, body: FormData | null = null, signal: AbortSignal | null = null) => {
    const headers = { origin, connection: "close", cookie: `customer=${customer}` }
    return fetch(origin + route, { method: "POST", body, headers, signal, redirect: "manual" })
  }
  const inPage = async (pattern: RegExp) => pattern.exec(await (await fetch(origin)).text())![0]
  const serve = async (schedule = "* * * * * *") => {
    const worker = spawnWorker(path.join(standalone, "server.js"), { env: { ...env, SCHEDULE: schedule } })
    onTestFinished(async () => void await worker.kill())
    await waitFor(() => post("/nothing", "a"), 60_000)
    return { ...worker, ticks: () => worker.output().match(/report for \S+ attempt \d/g) ?? [] }
  }
  const openForm = async () => {
    const form = new FormData()
    form.set(await inPage(/\$ACTION_ID_\w+/), "")
    return async (customer: string) => (await post("/", customer, form)).headers.get("location")
  }
  const order = async (customer: string) => (await post("/orders", customer)).status
  return { locks, openForm, order, post, price: () => inPage(/<output>[^<]+/), proxy, redis, serve }
}

describe.each(["shop.ts", "shop.effect.ts"])("with lib/%s", (shop) => {
  const standalone = path.join(workspace, `standalone-${shop}`)

  beforeAll(async () => {
    fs.renameSync(path.join(app, "lib", shop), path.join(app, "lib/shop.ts"))
    await run(app, "npm", "run", "build")
    fs.renameSync(path.join(app, ".next/standalone"), standalone)
  })

  it("The route, the action, the page and the cron job share two connections, and outlast outages", async () => {
    const { locks, openForm, order, post, price, proxy, redis, serve } = await setUp(standalone)
    proxy.refuse()
    const { ticks } = await serve()
    expect(await order("a")).toBe(503)
    proxy.accept()
    await waitFor(() => ticks().length > 0, 60_000)

    const prices = new Set([...await Promise.all([price(), price()]), await price()])
    expect(prices.size).toBe(1)
    const buy = await openForm()
    expect([await order("a"), await buy("a")]).toEqual([200, "?outcome=ordered"])
    const admin = new Redis(redis.url)
    onTestFinished(() => admin.disconnect())
    // The third connection is the one that asks.
    await waitFor(async () => /connected_clients:3\b/.test(await admin.info("clients")))
    const whileHeld = await locks.withLock("customer:a", () => Promise.all([order("a"), buy("a"), order("b")]))
    expect(whileHeld).toEqual([503, "?outcome=busy", 200])
    await locks.forget("price")
    expect(prices).not.toContain(await price())
    for (const customer of ["a", "b"]) expect(await (await post("/cookies", customer)).text()).toBe("a")

    proxy.refuse()
    proxy.killAll()
    expect(await Promise.all([order("a"), buy("a")])).toEqual([503, "?outcome=busy"])
    proxy.accept()
    await waitFor(async () => await order("a") === 200)
    expect([...new Set(ticks())]).toEqual([...ticks()])
  })

  it("An order that loses its lock gets 500, and those that wait at SIGTERM succeed", async () => {
    const { locks, order, proxy, serve } = await setUp(standalone)
    const server = await serve("0 3 * * *")
    expect(await order("a")).toBe(200)
    proxy.stallDown() // so that the order cannot end before the loss
    const lost = order("a")
    await waitFor(async () => (await locks.inspect("customer:a")).used === 1)
    await locks.forceRelease("customer:a")
    proxy.heal({ deliver: true })
    expect(await lost).toBe(500)

    const held = await locks.acquire("customer:a")
    const orders = Promise.all([order("a"), order("a")])
    await waitFor(async () => (await locks.inspect("customer:a")).waiting === 2)
    const exited = server.kill("SIGTERM")
    await held.release()
    expect(await orders).toEqual([200, 200])
    expect((await exited).code).toBe(143)
  })

  it("A shutdown waits for an order whose client has disconnected", async () => {
    const { locks, post, serve } = await setUp(standalone)
    const server = await serve("0 3 * * *")
    const held = await locks.acquire("customer:a")
    const tab = new AbortController()
    const left = expect(post("/orders", "a", null, tab.signal)).rejects.toThrow("aborted")
    await waitFor(async () => (await locks.inspect("customer:a")).waiting === 1)
    tab.abort()
    await left
    await held.release()
    expect((await server.kill("SIGTERM")).code).toBe(143)
    // A process that exits during the order leaves its lock behind.
    expect(await locks.inspect("customer:a")).toMatchObject({ used: 0, waiting: 0 })
  })

  it("R82: With `after` as `waitUntil`, Next.js waits for a shared job whose caller has given up", async () => {
    const { locks, post, serve } = await setUp(standalone)
    const server = await serve("0 3 * * *")
    expect(await (await post("/gives-up", "a")).text()).toBe("TimeoutError")
    expect((await server.kill("SIGTERM")).code).toBe(143)
    expect(await locks.fanout("slow", () => "not cached", { keep: "1 hour" })).toBe("finished")
    expect(server.output()).not.toContain("waitUntil")
  })

  it("The next server recovers a run for which Next.js did not wait", async () => {
    const { locks, proxy, redis, serve } = await setUp(standalone)
    const at = new Date(Date.now() + 5_000)
    const schedule = `${at.getUTCSeconds()} ${at.getUTCMinutes()} * * * *`
    // With a record in Redis, the one tick stays due however long the server takes to start.
    const held = await locks.acquire("report")
    const job = locks.cron("report", schedule, () => {}, plainCron)
    const admin = new Redis(redis.url)
    onTestFinished(() => admin.disconnect())
    await waitFor(async () => (await admin.keys("*cron*")).length > 0)
    await job.stop()
    const first = await serve(schedule)
    await held.release()
    const tick = await waitFor(() => first.ticks()[0], 60_000)
    // Redis must not learn of the run's end, if the exit takes longer than the run.
    proxy.stall()
    await first.kill("SIGTERM")
    proxy.killAll()
    proxy.heal({ deliver: false })
    const second = await serve(schedule)
    expect(await waitFor(() => second.ticks()[0], 60_000)).toBe(tick?.replace(/1$/, "2"))
  })
})
