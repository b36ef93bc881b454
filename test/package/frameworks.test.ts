/** The manual's advice on Nitro, Vite and Sentry. Their versions are pinned in `services/frameworks`. */
import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import * as fs from "node:fs"
import * as path from "node:path"
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest"
import { freePort, startRedis } from "../support/redisServer.js"
import { waitFor } from "../support/until.js"
import { spawnWorker } from "../support/workers.js"
import { root, run, workspace } from "./consumers.js"
import { npm, pack } from "./installed.js"

const folder = path.join(workspace, "frameworks")

beforeAll(async () => {
  vi.stubEnv("DO_NOT_TRACK", "1")
  vi.stubEnv("NODE_ENV", undefined)
  fs.cpSync(path.join(root, "test/package/services/frameworks"), folder, { recursive: true })
  await npm(folder, "--prefer-offline", "--ignore-scripts", await pack("./dist/effect4"))
})

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

/** Starts the Redis of this test's processes. */
const setUp = async () => {
  const server = await startRedis()
  onTestFinished(() => server.stop())
  vi.stubEnv("REDIS_URL", server.url)
  const admin = new Redis(server.url)
  onTestFinished(() => admin.disconnect())
  return { admin, url: server.url }
}

it("Nitro's build runs no cron job, and its server finishes a waiting request before it closes the instance", async () => {
  const { admin, url } = await setUp()
  await run(path.join(folder, "nitro"), "../node_modules/.bin/nitropack", "build")
  expect(await admin.dbsize()).toBe(0)
  const output = path.join(workspace, "output")
  fs.renameSync(path.join(folder, "nitro/.output"), output)
  expect(fs.readdirSync(path.join(output, "public"))).toContain("about")

  const env = { HOST: "127.0.0.1", PORT: String(await freePort()), NODE_ENV: "production" }
  const server = spawnWorker(path.join(output, "server/index.mjs"), { env })
  onTestFinished(async () => void await server.kill())
  const get = async (route: string) => (await fetch(`http://127.0.0.1:${env.PORT}/${route}`)).text()
  await waitFor(() => server.output().includes("ticked"), 60_000)
  await using locks = DlockPromise.make({ url })
  const held = await locks.acquire("pay")
  const paid = get("pay")
  await waitFor(async () => (await locks.inspect("pay")).waiting === 1)
  const exited = server.kill("SIGTERM")
  await waitFor(() => get("about").then(() => false, () => true))
  await held.release()
  expect([await paid, (await exited).code]).toEqual(["paid", 0])
  await waitFor(() => server.output().includes("closed"))
})

it.each(["promises.js", "effect.js"])("After edits of %s under Vite, only the new code runs ticks", async (file) => {
  const { admin } = await setUp()
  const cwd = path.join(folder, "vite")
  const vite = spawnWorker(path.join(cwd, "edit.js"), { cwd, args: [file] })
  onTestFinished(async () => void await vite.kill())
  await vite.next((message) => message === "edited", 90_000)
  const ticks = () => vite.messages.slice(vite.messages.indexOf("edited") + 1)
  await waitFor(() => ticks().length >= 4)
  expect([...new Set(ticks())]).toEqual([3])
  // The third connection is the one that asks.
  expect(await admin.info("clients")).toMatch(/connected_clients:3\b/)
})

it("With `ignoreSpans`, Sentry gets the application's spans, but no script and no result", async () => {
  await setUp()
  expect(await run(folder, process.execPath, "sentry.js")).toContain("private")
  const sent = await run(folder, process.execPath, "sentry.js", "ignore")
  expect(sent).toContain("checkout")
  expect(sent).not.toMatch(/private|"eval/)
})
