/** Deploys each web server of docs/web-servers.md. */
import * as fs from "node:fs"
import * as path from "node:path"
import { afterAll, it } from "vitest"
import { project, root, workspace } from "../../package/consumers.js"
import { npm, pack, pnpm } from "../../package/installed.js"
import { effect, locked, pinned } from "../../package/versions.js"
import { inProject, onSources } from "./build.js"
import { assertDeploys } from "./deploy.js"

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

const nest = async () => {
  const folder = path.join(workspace, "nest")
  fs.cpSync(path.join(root, "test/package/services/nest"), folder, { recursive: true })
  await npm(folder, "--prefer-offline", "--ignore-scripts", await pack("./dist/effect4"))
  return inProject("nest", folder)
}

const effect3 = async () => {
  const folder = project("effect3")
  const platform = [locked("@effect/platform", "effect3"), pinned("@effect/platform-node", "0.108.2")]
  await pnpm(folder, await pack("./dist/effect3"), effect[3], locked("ioredis"), ...platform)
  return inProject("effect3", folder)
}

it.for([
  { name: "examples/server.ts", build: () => onSources("effect"), status: 200, exitCode: 130 },
  { name: "examples/express.ts", build: () => onSources("express"), status: 200, exitCode: 0 },
  { name: "examples/fastify.ts", build: () => onSources("fastify"), status: 200, exitCode: 0 },
  { name: "examples/nestShutdown.ts", build: nest, status: 201, exitCode: 0, hasQueue: true },
  { name: "the shield on Effect 3", build: effect3, status: 200, exitCode: 0 }
])(
  "A deploy of $name finishes and records each charge that has started",
  { timeout: 600_000 },
  async ({ build, ...row }) => assertDeploys({ ...row, file: await build() })
)
