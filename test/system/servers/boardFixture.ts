/** A server, a client that holds locks, and a browser, for the tests of `dlock board`. */
import { afterAll, assert } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import type { Page } from "playwright-core"
import { onTestFinished } from "vitest"
import { startRedis } from "../../support/redisServer.js"
import { startCli } from "../cli/support.js"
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
  return { server, locks, hold, run, startBoard, startBoardAt, open }
}
