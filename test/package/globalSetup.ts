/** Builds the packages once, for all files that need them. */
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import type { TestProject } from "vitest/node"
import { oncePerRun } from "../support/oncePerRun.js"
import { isNeeded } from "../support/onDemand.js"

const root = fileURLToPath(new URL("../..", import.meta.url))

export default async function setup(project: TestProject): Promise<void> {
  if (!isNeeded(project, /test\/package\/[\w.]+\.test\.ts$|dist\/effect\d/)) return
  await oncePerRun("build", () => promisify(execFile)("npm", ["run", "build"], { cwd: root }))
}
