/** A server, a client that holds locks, and a browser, for the tests of `dlock board`. */
import { afterAll, assert } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import type { Page } from "playwright-core"
import { startRedis } from "../../support/redisServer.js"
import type { Cli } from "../cli/support.js"
import { startCli } from "../cli/support.js"
import { startBrowser } from "./chromium.js"

/** Call it at the top of a test file. Everything stops after the file's last test. */
export const boardFixture = async () => {
  const server = await startRedis()
  const locks = ManagedRuntime.make(Dlock.layerRedis({ url: server.url }))
  const browser = await startBrowser()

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

  const startBoard = async (...args: ReadonlyArray<string>): Promise<{ readonly cli: Cli; readonly url: string }> => {
    const cli = startCli(server.url, ["board", ...args])
    return { cli, url: /http:\S+/.exec(await cli.printed)![0] }
  }

  const open = async (url: string): Promise<Page> => {
    const page = await browser.newPage()
    const problems: Array<string> = []
    page.on("console", (message) => problems.push(message.text()))
    page.on("pageerror", (error) => problems.push(String(error)))
    await page.goto(url)
    await page.getByRole("row").nth(1).waitFor()
    assert.deepStrictEqual(problems, [])
    return page
  }

  return { server, locks, hold, startBoard, open }
}
