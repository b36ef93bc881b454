/** The gate's row of deploy.extended.test.ts. */
import { it } from "vitest"
import { onSources } from "./build.js"
import { assertDeploys } from "./deploy.js"

it("A deploy of examples/fastify.ts finishes and records each charge that has started", async () =>
  assertDeploys({ file: await onSources("fastify"), status: 200, exitCode: 0 }))
