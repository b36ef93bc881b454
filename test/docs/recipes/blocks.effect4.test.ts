/**
 * Every example in a document runs, as a module of its own. The effects that it exports run on Redis, as do its
 * functions of `locks`, and its `DlockLive` is built. One that keeps running exports its `fiber` or a `shutDown`.
 * Examples that are files of `examples` have tests of their own.
 */
import { assert, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as fs from "node:fs"
import { setTimeout } from "node:timers/promises"
import { afterAll, beforeAll, vi } from "vitest"
import { redisUrl, sharedRedis } from "../../support/needs.js"
import { spawnWorker } from "../../support/workers.js"
import { pages } from "./document.js"

const root = new URL("../../../", import.meta.url)

// The compiler ignores a folder whose name starts with a dot.
const folder = new URL(`test/docs/recipes/.blocks-${process.pid}/`, root)

/** Matches code that needs a sentinel, a quorum or Effect's own service. Such a layer is created but not built. */
const needsMore = /(sentinel|redis)-\d|effect\/persistence\/Redis/

/** How long an example runs if it never ends by itself. */
const runMillis = 300

const blocksOf = (page: string) => {
  const text = fs.readFileSync(new URL(page, root), "utf8").replaceAll(
    /^<!-- examples\/.*?^<!-- end -->$/gms,
    (part) => part.replaceAll(/[^\n]/g, "")
  )
  return [...text.matchAll(/^```ts\n(.*?)^```$/gms)].map(({ 1: code = "", index }) => ({
    place: `${page}:${text.slice(0, index).split("\n").length}`,
    code: code.replaceAll("redis://localhost:6379", redisUrl()).replaceAll(/^Effect\.runPromise/gm, "await $&")
  }))
}

beforeAll(() => {
  vi.stubEnv("REDIS_URL", redisUrl())
  vi.stubEnv("LOCK_TTL", "10 seconds")
  // No example leaves this machine.
  vi.stubGlobal("fetch", () => Promise.resolve(Response.json({ answer: 42 })))
  fs.mkdirSync(folder, { recursive: true })
})

afterAll(() => {
  fs.rmSync(folder, { recursive: true })
  // An example handles these, and would keep this process from being stopped.
  process.removeAllListeners("SIGINT").removeAllListeners("SIGTERM")
})

for (const page of pages) {
  for (const [i, { code, place }] of blocksOf(page).entries()) {
    it(place, async () => {
      const file = new URL(`${page.replaceAll("/", "-")}-${i}.ts`, folder)
      fs.writeFileSync(file, code)
      const module: Record<string, unknown> = await import(file.pathname)
      for (const [name, value] of Object.entries(module)) {
        if (name === "DlockLive" && !needsMore.test(code)) {
          // SAFETY: its name marks it as a layer of the service, and the examples provide all its dependencies.
          await Effect.runPromise(Effect.scoped(Layer.build(value as Layer.Layer<unknown, unknown>)))
        } else if (Fiber.isFiber(value)) {
          const ended = Effect.runPromise(Fiber.await(value))
          assert.strictEqual(await Promise.race([ended, setTimeout(runMillis, "running")]), "running")
          await Effect.runPromise(Fiber.interrupt(value))
        } else if (name === "shutDown" && typeof value === "function") {
          if (code.includes("process.exit")) continue // that one runs in a process of its own, below
          await setTimeout(runMillis)
          await value()
        } else if (typeof value === "function" && code.includes("(locks: DlockPromise.Instance")) {
          if (["rerunAndWait", "whilePaused"].includes(name)) continue // cronRerun.effect4.test.ts gives them a job
          await using locks = DlockPromise.make(sharedRedis())
          await value(locks)
        } else if (Effect.isEffect(value)) {
          // SAFETY: the compiler has checked in test/docs/docs.test.ts that nothing else is needed.
          const program = value as Effect.Effect<unknown, unknown, Dlock.Dlock>
          await Effect.runPromise(Effect.provide(program, Dlock.layerRedis(sharedRedis())))
        }
      }
    })
  }
}

it.for([
  { job: "ends", millis: "100", deadline: "20_000", code: 0 },
  { job: "hangs", millis: "1e9", deadline: "200", code: 1 }
])("The shutdown in setup.md ends a process whose job $job", async (row, { onTestFinished }) => {
  const { code } = blocksOf("docs/setup.md").find(({ code }) => code.includes("process.exit"))!
  // Like PM2's, the listener for messages keeps the process alive.
  const job = `process.on("message", () => {})
await locks.withLock("${row.job}:${process.pid}", () => new Promise((end) => process.send("held", () => setTimeout(end, ${row.millis}))))`
  const file = new URL(`${row.job}.ts`, folder)
  const listing = code.replace("20_000", row.deadline).replace(`"effect-dlock"`, `"../../../../src/index.js"`)
  fs.writeFileSync(file, listing + job)
  const worker = spawnWorker(file)
  onTestFinished(async () => void await worker.kill())
  await worker.next((message) => message === "held", 90_000)
  assert.deepStrictEqual(await worker.kill("SIGTERM"), { code: row.code, signal: null })
  assert.notInclude(worker.output(), "Error")
})

it("The pages contain more than 15 examples", () => assert.isAbove(pages.flatMap(blocksOf).length, 15))
