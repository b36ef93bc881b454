/** Checks the output of `npm run docs`: its pictures, its links, and the site in a real browser. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { promisify } from "node:util"
import type { Browser, Page } from "playwright-core"
import { startBrowser } from "../servers/chromium.js"

const root = fileURLToPath(new URL("../..", import.meta.url))
const site = path.join(root, "site")
const pictures = path.join(root, "docs/pictures")

const readPictures = (): Readonly<Record<string, string>> =>
  Object.fromEntries(
    fs.readdirSync(pictures).filter((file) => file.endsWith(".svg"))
      .map((file) => [file, fs.readFileSync(path.join(pictures, file), "utf8")])
  )

let committed: Readonly<Record<string, string>>
let browser: Browser

beforeAll(async () => {
  committed = readPictures()
  await promisify(execFile)("npm", ["run", "docs"], { cwd: root })
  browser = await startBrowser()
})

afterAll(() => browser.close())

const open = async (file: string): Promise<Page> => {
  const page = await browser.newPage()
  page.setDefaultTimeout(300_000)
  page.on("pageerror", (error) => assert.fail(`${file}: ${String(error)}`))
  await page.goto(pathToFileURL(path.join(site, file)).href)
  return page
}

const htmlFiles = (): ReadonlyArray<string> =>
  fs.readdirSync(site, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".html"))

const targetsIn = (html: string): ReadonlyArray<string> =>
  [...html.matchAll(/<(?:a|img|script|link)\b[^>]*? (?:href|src)="([^"]*)"/g)].map(([, target]) => target!)

/** The broken internal links of the site. */
const brokenLinks = (): ReadonlyArray<string> => {
  const texts = new Map(
    htmlFiles().map((file) => [path.join(site, file), fs.readFileSync(path.join(site, file), "utf8")])
  )
  const ids = new Map(
    [...texts].map(([file, html]) => [file, new Set([...html.matchAll(/ id="([^"]*)"/g)].map(([, id]) => id))])
  )
  return [...texts].flatMap(([file, html]) =>
    targetsIn(html).filter((target) => {
      const url = new URL(target.replaceAll("&amp;", "&"), pathToFileURL(file))
      if (url.protocol !== "file:") return false
      const found = fileURLToPath(new URL(url.pathname, "file:"))
      const hash = decodeURIComponent(url.hash.slice(1))
      return !fs.existsSync(found) || hash !== "" && ids.get(found)?.has(hash) === false
    }).map((target) => `${path.relative(site, file)}: ${target}`)
  )
}

describe("the site", () => {
  it("The committed pictures are up to date; if not, commit what npm run docs has drawn", () => {
    assert.isAtLeast(Object.keys(committed).length, 6)
    const drawn = readPictures()
    assert.deepStrictEqual(Object.keys(drawn).filter((file) => drawn[file] !== committed[file]), [])
  })

  it("The site has no broken internal links", () => {
    assert.isAbove(htmlFiles().length, 100)
    assert.deepStrictEqual(brokenLinks(), [])
  })

  it("The search of the site finds words in a page, and a function in both editions", async () => {
    const page = await open("index.html")
    const search = async (words: string) => {
      await page.getByRole("button", { name: "Search" }).click()
      await page.getByRole("combobox").fill(words)
      return page.getByRole("listbox").getByRole("option")
    }
    const functions = await search("withLockIfAvailable")
    for (const edition of [3, 4]) {
      await functions.filter({ hasText: `Effect ${edition}.` }).first().waitFor()
    }
    await page.keyboard.press("Escape")
    await (await search("tombstone")).filter({ hasText: "Protocol" }).first().click()
    await page.waitForURL(/documents\/Protocol/)
    await page.getByRole("img", { name: "States of a token in Redis" }).waitFor()
    await page.close()
  })
})
