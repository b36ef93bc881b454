/** A real browser for tests of pages. */
import type { Browser } from "playwright-core"
import { chromium } from "playwright-core"
import { ensureTool } from "../../support/tools.js"

export const startBrowser = (): Promise<Browser> =>
  // Chromium refuses to start as root with its sandbox.
  chromium.launch({ executablePath: ensureTool("chromium"), chromiumSandbox: process.getuid?.() !== 0 })
