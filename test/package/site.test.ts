/** Checks the output of `npm run docs`: its pictures, its links, and the site in a real browser. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { promisify } from "node:util"
import type { Browser, BrowserContextOptions, Page } from "playwright-core"
import { startBrowser } from "../servers/chromium.js"

/** The page's globals, for functions that run in the browser. */
declare const document: { readonly documentElement: { readonly scrollWidth: number }; readonly body: object }
declare const getComputedStyle: (element: object) => { readonly backgroundColor: string }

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

const open = async (file: string, options: BrowserContextOptions = {}): Promise<Page> => {
  const page = await browser.newPage(options)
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

  it("The page of a module starts with an introduction, and lists the most common functions first", async () => {
    const page = await open("modules/Effect_4.Dlock.html")
    const text = await page.locator(".col-content").innerText()
    assert.match(text, /^[^]*A lock is a lease[^]*Combinators\s+withLock[^]*?fanout/)
    await page.close()
  })

  it("The page of a function shows its description above its signature", async () => {
    for (const file of ["variables/Effect_4.Lock.withLock.html", "functions/Effect_4.Lock.tryLock.html"]) {
      const page = await open(file)
      const topOf = async (selector: string) =>
        (await page.locator(`.col-content ${selector}`).first().boundingBox())!.y
      assert.isBelow(await topOf("h1"), await topOf(".tsd-comment"), file)
      assert.isBelow(await topOf(".tsd-comment"), await topOf(".tsd-signature"), file)
      await page.close()
    }
  })

  it("On a laptop, the site hides no part of a line of TypeScript", async () => {
    for (const file of ["index.html", "documents/Recipes.html"]) {
      const page = await open(file, { viewport: { width: 1280, height: 800 } })
      const hiddenWidths = await page.locator("pre code.ts").evaluateAll((all) =>
        (all as Array<{ scrollWidth?: number; clientWidth?: number }>).map((one) => one.scrollWidth! - one.clientWidth!)
      )
      assert.strictEqual(Math.max(...hiddenWidths), 0, file)
      await page.close()
    }
  })

  it("The site shows the pictures of a document", async () => {
    const page = await open("documents/Protocol.html")
    const pictures = page.locator("img[src$='.svg']")
    assert.isAbove(await pictures.count(), 1)
    // A picture that did not load has no size.
    const sizes = await pictures.evaluateAll((all) =>
      (all as Array<{ naturalWidth?: number; naturalHeight?: number }>).map((one) =>
        Math.max(one.naturalWidth ?? 0, one.naturalHeight ?? 0)
      )
    )
    for (const size of sizes) assert.isAbove(size, 100)
    await page.close()
  })

  it("The site fits the width of a phone", async () => {
    const documents = htmlFiles().filter((file) => file.startsWith("documents"))
    const page = await open("index.html", { viewport: { width: 390, height: 800 } })
    for (const file of ["index.html", "modules/Effect_3.Lock.html", "modules/Effect_4.Dlock.html", ...documents]) {
      await page.goto(pathToFileURL(path.join(site, file)).href)
      assert.isAtMost(await page.evaluate(() => document.documentElement.scrollWidth), 390, file)
    }
    await page.close()
  })

  it("The site follows the light or dark mode of the reader's system", async () => {
    const brightness = async (colorScheme: "light" | "dark") => {
      const page = await open("index.html", { colorScheme })
      const color = await page.evaluate(() => getComputedStyle(document.body).backgroundColor)
      await page.close()
      return Number(/\d+/.exec(color)![0])
    }
    assert.isAbove(await brightness("light"), 200)
    assert.isBelow(await brightness("dark"), 60)
  })
})
