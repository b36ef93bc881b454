/** Yarn's default linker keeps a package in an archive, from which `dlock run` could not start its watchdog. */
import { afterAll, assert, beforeAll, it, onTestFinished } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { startRedis } from "../support/redisServer.js"
import { project, run, workspace } from "./consumers.js"
import { npm, pack } from "./installed.js"

const tools = project("yarn")
const yarn = path.join(tools, "node_modules/@yarnpkg/cli-dist/bin/yarn.js")

beforeAll(() => npm(tools, "--prefer-offline", "@yarnpkg/cli-dist@4.19.0"))

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

it.for([["effect4", "effect-dlock"], ["effect3", "effect-dlock"], ["cli", "effect-dlock-cli"]] as const)(
  "`dlock run` of dist/%s starts its command under Yarn",
  async ([folder, name]) => {
    const server = await startRedis()
    onTestFinished(() => server.stop())
    const cwd = project(`yarn-${folder}`)
    const files = {
      "package.json": JSON.stringify({
        private: true,
        dependencies: { [name]: `file:${await pack(`./dist/${folder}`)}` }
      }),
      "yarn.lock": "",
      ".yarnrc.yml":
        "enableNetwork: false\nenableTelemetry: false\nenableImmutableInstalls: false\nglobalFolder: ./global"
    }
    for (const [file, text] of Object.entries(files)) fs.writeFileSync(path.join(cwd, file), text)
    await run(cwd, process.execPath, yarn, "install")
    assert.isTrue(fs.existsSync(path.join(cwd, ".pnp.cjs")))
    const command = ["dlock", "run", "migrate", "--url", server.url, "--", "echo", "migrated"]
    assert.strictEqual(await run(cwd, process.execPath, yarn, ...command), "migrated\n")
  }
)
