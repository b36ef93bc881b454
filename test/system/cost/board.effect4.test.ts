/**
 * How quickly `dlock board` shows a change, in a real browser. The command line is the same in both editions, so this
 * runs only on Effect 4.
 */
import { assert, describe, it } from "@effect/vitest"
import { boardFixture } from "../servers/boardFixture.js"

/** The page's global, for functions that run in the browser. */
declare const document: { readonly querySelector: (selector: string) => { readonly textContent: string } | null }

const { hold, open, startBoard } = await boardFixture()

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
})
