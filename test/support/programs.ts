/**
 * For global setups: bundles what the tests' child processes run, before any test. With tsx, each start would take
 * seconds of CPU time, and a build inside a test would stall its concurrent neighbours.
 */
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"
import type { TestProject } from "vitest/node"
import type { Major } from "./bundle.js"
import { bundle, withEffect } from "./bundle.js"
import { onProcessEnd } from "./children.js"
import { oncePerRun } from "./oncePerRun.js"

const root = new URL("../../", import.meta.url)

/** Each run has its own, because two can share a checkout. */
const folder = new URL(`test/system/faults/.build/${process.pid}/`, root)

/** `name` is the path of the source without `.ts`. Returns the path of the bundle. */
export const bundleProgram = async (edition: Major, name: string): Promise<string> => {
  const file = new URL(`${edition}/${name}.js`, folder)
  await oncePerRun(file.href, () => {
    onProcessEnd(() => fs.rmSync(folder, { recursive: true, force: true }))
    return bundle(new URL(`${name}.ts`, root), new URL(".", file), edition, withEffect(edition))
  })
  return fileURLToPath(file)
}

/** Vitest sets the variables of its configuration only for the tests, and not for a global setup. */
export const editionOf = (project: TestProject): Major => project.config.env?.["EFFECT"] === "3" ? "3" : "4"

/** Makes `spawnWorker` start bundles in place of these sources, except in watch mode, where they would go stale. */
export const spawnBundlesOf = async (project: TestProject, names: ReadonlyArray<string>): Promise<void> => {
  if (project.vitest.config.watch) return
  await Promise.all(names.map((name) => bundleProgram(editionOf(project), name)))
  // `spawnWorker` also runs without vitest, so it cannot use `inject`.
  process.env["BUNDLES"] = fileURLToPath(new URL(editionOf(project), folder))
}
