/** Bundles the workers, because the tests start about a hundred. */
import type {} from "vitest"
import type { TestProject } from "vitest/node"
import { isNeeded } from "../../support/onDemand.js"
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
  // Nearly every file imports the definition of `workerOf`, so the default of its parameter does not count.
  if (isNeeded(project, /workerOf\(|(?<!file = )inject\("faultWorker"\)/)) {
    project.provide("faultWorker", await bundleProgram(editionOf(project), "test/system/faults/worker"))
  }
  if (isNeeded(project, /inject\("faultWorker3"\)/)) {
    project.provide("faultWorker3", await bundleProgram("3", "test/system/faults/worker"))
  }
  if (isNeeded(project, /\b(cycling|holder)\.ts"/)) {
    await spawnBundlesOf(project, ["test/system/faults/cycling", "test/system/cost/holder"])
  }
}
