/** Bundles the workers, because the tests start about a hundred. */
import type {} from "vitest"
import type { TestProject } from "vitest/node"
import { bundleProgram, editionOf, spawnBundlesOf } from "../../support/programs.js"

declare module "vitest" {
  interface ProvidedContext {
    /** The worker for the edition under test. */
    readonly faultWorker: string
    /** The worker for the Effect 3 edition. */
    readonly faultWorker3: string
  }
}

export default async function setup(project: TestProject): Promise<void> {
  project.provide("faultWorker", await bundleProgram(editionOf(project), "test/system/faults/worker"))
  project.provide("faultWorker3", await bundleProgram("3", "test/system/faults/worker"))
  await spawnBundlesOf(project, ["test/system/faults/cycling", "test/system/cost/holder"])
}
