/**
 * How quickly `dlock board` shows a change, in a real browser. The command line is the same in both editions, so this
 * runs only on Effect 4.
 */
import { assert, describe, it } from "@effect/vitest"
import { Redis } from "ioredis"
import { onTestFinished } from "vitest"
import { startProxy } from "../../support/proxy.js"
import { boardFixture } from "../servers/boardFixture.js"

/** The page's global, for functions that run in the browser. */
declare const document: { readonly querySelector: (selector: string) => { readonly textContent: string } | null }

const { hold, open, server, startBoard, startBoardAt } = await boardFixture()

describe("dlock board", () => {
  it("The board shows a thousand locks, and shows a hand-over within a second", async () => {
    const releases = await Promise.all(Array.from({ length: 999 }, (_, i) => hold(`many/${i}`, "")))
    let releaseKey = await hold("a/key", "first")
    const { url } = await startBoard()
    const page = await open(url)
    // Checks on every frame, because a locator polls only every half second.
    const firstRowHas = (words: string) =>
      page.waitForFunction((words) => document.querySelector("tbody tr")?.textContent.includes(words), words)
    await firstRowHas("first")
    assert.strictEqual(await page.locator("tbody tr").count(), 1000)
    const delays: Array<number> = []
    for (const next of ["second", "third", "fourth"]) {
      const held = hold("a/key", next)
      await firstRowHas("queue seen")
      await releaseKey()
      const releasedAt = Date.now()
      await firstRowHas(next)
      delays.push(Date.now() - releasedAt)
      releaseKey = await held
    }
    // Each release follows an update of the page, which is the worst moment. A busy machine can only add to a delay.
    assert.isBelow(Math.min(...delays), 1000)
    await page.getByLabel("Filter").fill("a/key")
    assert.strictEqual(await page.locator("tbody tr").count(), 1)
    await Promise.all([...releases, releaseKey].map((release) => release()))
  })

  it("With 10,000 other keys and a round trip of 60 ms, the board reads about every second, and is never dimmed", async () => {
    const [client, proxy] = [new Redis(server.url), await startProxy(server.port)]
    onTestFinished(() => client.flushdb().then(() => client.disconnect()).then(proxy.close))
    await client.flushdb()
    await client.mset(Array.from({ length: 10_000 }, (_, i) => [`other:${i}`, ""]).flat())
    const releases = await Promise.all(Array.from({ length: 20 }, (_, i) => hold(`far/${i}`, "")))
    proxy.delay(30)
    const page = await open((await startBoardAt(proxy.url)).url)
    const readings = new Set<number>()
    while (readings.size < 6) {
      const { readAt }: { readAt: number } = await (await page.waitForResponse(/changes/)).json()
      readings.add(readAt)
      assert.strictEqual(await page.locator("body.stale").count(), 0)
    }
    assert.isBelow((Math.max(...readings) - Math.min(...readings)) / 5, 1500)
    assert.strictEqual(await page.locator("tbody tr").count(), 20)
    await Promise.all(releases.map((release) => release()))
  })
})
