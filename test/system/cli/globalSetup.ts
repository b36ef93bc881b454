/** Builds the command line as it is packaged, and gets the supervisor that it is tested with. */
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import type {} from "vitest"
import type { TestProject } from "vitest/node"
import { cliFile, writeCli } from "../../../scripts/build/cli.mjs"
import { onProcessEnd } from "../../support/children.js"
import { oncePerRun } from "../../support/oncePerRun.js"
import { isNeeded } from "../../support/onDemand.js"
import { prepareTool } from "../../support/tools.js"

declare module "vitest" {
  interface ProvidedContext {
    readonly cli: string
  }
}

export default async function setup(project: TestProject): Promise<void> {
  if (isNeeded(project, /ensureTool\("supervisord"\)/)) prepareTool("supervisord")
  if (!isNeeded(project, /inject\("cli"\)/)) return
  const folder = path.join(os.tmpdir(), `dlock-cli-${process.pid}`)
  await oncePerRun("cli", async () => {
    onProcessEnd(() => fs.rmSync(folder, { recursive: true, force: true }))
    await writeCli(folder)
    fs.writeFileSync(path.join(folder, "package.json"), JSON.stringify({ version: "1.2.3" }))
  })
  project.provide("cli", path.join(folder, cliFile))
}
