/** Bundles the tests' process, because they start it a dozen times, and each start would take seconds with tsx. */
import type { Plugin } from "esbuild"
import * as fs from "node:fs"
import { createRequire } from "node:module"
import { bundle, withEffect } from "../../support/bundle.js"
import { onProcessEnd } from "../../support/children.js"

/** Outside the bundle, the client would get a second copy of Effect. */
const withClient: Plugin = {
  name: "client",
  setup: ({ onResolve }) =>
    onResolve(
      { filter: /^@effect\/sql-pg$/ },
      ({ importer, path }) => ({ path: createRequire(importer).resolve(path) })
    )
}

const build = async (): Promise<URL> => {
  const folder = new URL(`../faults/.build/${process.pid}/`, import.meta.url)
  onProcessEnd(() => fs.rmSync(folder, { recursive: true, force: true }))
  await bundle(new URL("../clients/packages/sqlWorker.ts", import.meta.url), folder, "4", withClient, withEffect("4"))
  return new URL("sqlWorker.js", folder)
}

let built: Promise<URL> | undefined

export const bundleWorker = (): Promise<URL> => built ??= build()
