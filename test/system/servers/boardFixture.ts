/** A server, a client that holds locks, and a browser, for the tests of `dlock board`. */
import { afterAll, assert } from "@effect/vitest"
import type { Lock } from "effect-dlock"
import { Dlock, Singleton } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import type { Page } from "playwright-core"
import { onTestFinished } from "vitest"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { startCli } from "../cli/support.js"
import { shows } from "./boardPage.js"
import { startBrowser } from "./chromium.js"

/** Call it at the top of a test file. Everything stops after the file's last test. */
export const boardFixture = async () => {
  const server = await startRedis()
  const locks = ManagedRuntime.make(Dlock.layerRedis({ url: server.url, graceAfterRestart: 0 }))
  const browser = await startBrowser()
  // Its pages share their connections, like the tabs of one window.
  const window = await browser.newContext()

  afterAll(async () => {
    await browser.close()
    await locks.dispose()
    await server.stop()
  })

  /** Acquires the lock, and returns a function that releases it. */
  const hold = async (key: string, metadata: string): Promise<() => Promise<void>> => {
    const scope = Effect.runSync(Scope.make())
    await locks.runPromise(Scope.provide(Dlock.lock(key, { metadata, reentrant: "wait" }), scope))
    return () => Effect.runPromise(Scope.close(scope, Exit.void))
  }

  const startBoardAt = async (url: string, ...args: ReadonlyArray<string>) => {
    const cli = startCli(url, ["board", ...args])
    return { cli, url: /http:\S+/.exec(await cli.printed)![0] }
  }

  const open = async (url: string): Promise<Page> => {
    const page = await window.newPage()
    onTestFinished(() => page.close())
    const problems: Array<string> = []
    page.on("console", (message) => problems.push(message.text()))
    page.on("pageerror", (error) => problems.push(String(error)))
    await page.goto(url)
    await page.getByText(/\d+ held, /).waitFor()
    assert.deepStrictEqual(problems, [])
    return page
  }

  /** A job that runs until it is stopped, or the test ends. */
  const run = (job: Effect.Effect<unknown, unknown, Dlock.Dlock | Scope.Scope>) => {
    const fiber = locks.runFork(Effect.scoped(job))
    const stop = () => Effect.runPromise(Effect.asVoid(Fiber.interrupt(fiber)))
    onTestFinished(stop)
    return { stop, ended: Effect.runPromise(Fiber.await(fiber)) }
  }

  const startBoard = (...args: ReadonlyArray<string>) => startBoardAt(server.url, ...args)

  const namesOf = async (key: string, kind?: "semaphore") =>
    (await locks.runPromise(Dlock.inspect(key, kind))).holders.map(({ metadata }) => metadata)

  const job = (key: string, metadata: string, options?: Lock.Options) =>
    run(Dlock.withLock(Effect.never, key, { metadata, ...options }))

  const permit = (key: string, options: Lock.Options, work: Effect.Effect<void> = Effect.never) =>
    Effect.flatMap(Dlock.semaphore(key, { permits: 4, ...options }), (semaphore) => semaphore.withPermits(1)(work))

  /** A board with buttons, and a page that shows the holder of its only key. */
  const boardWith = async (key: string, metadata: string, ...flags: ReadonlyArray<string>) => {
    const holder = job(key, metadata)
    const board = await startBoard(key, "--release", ...flags)
    const page = await open(board.url)
    await shows(page, key, metadata)
    return { ...board, holder, page }
  }

  /** Leaves the record of the cron job "yearly" in that Redis. */
  const recordCronJob = async (url: string): Promise<void> => {
    const cron = Singleton.cron("yearly", "0 0 1 1 *", Effect.void, { maxRun: "1 minute", recover: false })
    const app = ManagedRuntime.make(Layer.provideMerge(cron, Dlock.layerRedis({ url })))
    await waitFor(async () => (await app.runPromise(Singleton.listCrons)).length > 0).finally(() => app.dispose())
  }

  return { server, locks, recordCronJob, hold, run, job, permit, namesOf, startBoard, startBoardAt, open, boardWith }
}
