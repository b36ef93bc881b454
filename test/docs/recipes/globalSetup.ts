/** Bundles the programs that the tests of the recipes start again and again. */
import type { TestProject } from "vitest/node"
import { isNeeded } from "../../support/onDemand.js"
import { spawnBundlesOf } from "../../support/programs.js"

const examples = ["express", "fastify", "promiseCron", "promiseWorker", "server", "shutdownBySignal"]

export default async function setup(project: TestProject): Promise<void> {
  if (!isNeeded(project, /test\/docs\/recipes\/[\w.]+\.test\.ts$/)) return
  await spawnBundlesOf(project, ["test/docs/recipes/worker", ...examples.map((name) => `examples/${name}`)])
}
