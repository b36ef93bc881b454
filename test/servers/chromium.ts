/** A real browser for tests of pages. */
import type { Browser } from "playwright-core"
import { chromium } from "playwright-core"
import { findProgram, installOnDebian } from "../support/redisServer.js"

/** Chrome comes first, because Ubuntu 24.04 lets only Chrome's sandbox create the user namespaces that it needs. */
const find = (): string | undefined => findProgram("google-chrome", "chromium")

/** Starts Chromium. If it is missing, installs it with apt as root on Debian, or else throws with instructions. */
export const startBrowser = (): Promise<Browser> => {
  if (find() === undefined) installOnDebian("chromium")
  const executablePath = find()
  if (executablePath === undefined) throw new Error("No chromium on the PATH. On Debian: apt-get install chromium")
  // Chromium refuses to start as root with its sandbox.
  return chromium.launch({ executablePath, chromiumSandbox: process.getuid?.() !== 0 })
}
