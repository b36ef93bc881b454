/** Bundles the programs that the tests of the recipes start again and again. */
import type { TestProject } from "vitest/node"
import { spawnBundlesOf } from "../../support/programs.js"

const examples = ["express", "fastify", "promiseCron", "promiseWorker", "server", "shutdownBySignal"]

export default (project: TestProject): Promise<void> =>
  spawnBundlesOf(project, ["test/docs/recipes/worker", ...examples.map((name) => `examples/${name}`)])
