/** Gets haproxy before any test runs, so that no test's time goes to the download. */
import type { TestProject } from "vitest/node"
import { isNeeded } from "../../support/onDemand.js"
import { prepareTool } from "../../support/tools.js"

export default function setup(project: TestProject): void {
  if (isNeeded(project, /ensureTool\("haproxy"\)/)) prepareTool("haproxy")
}
