/** Builds the packages once, for all files that need them. */
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { oncePerRun } from "../support/oncePerRun.js"

const root = fileURLToPath(new URL("../..", import.meta.url))

export default async function setup(): Promise<void> {
  await oncePerRun("build", () => promisify(execFile)("npm", ["run", "build"], { cwd: root }))
}
