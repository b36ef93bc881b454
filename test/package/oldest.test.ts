/** The public API on the oldest peers that the packages allow. All other tests run on recent ones. */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import type { RedisServer } from "../support/redisServer.js"
import { startRedis } from "../support/redisServer.js"
import { editions, project, root, run, workspace } from "./consumers.js"
import { pack, pnpm } from "./installed.js"

let server: RedisServer

beforeAll(async () => {
  server = await startRedis()
})

afterAll(async () => {
  await server.stop()
  fs.rmSync(workspace, { recursive: true, force: true })
})

/** The lowest version of each alternative in a range such as `^5.6.0 || ^6.0.0`. */
const lowestOf = (range: string): ReadonlyArray<string> => range.split(" || ").map((one) => one.replace("^", ""))

for (const { http, major, optionalPeers } of editions) {
  const built = `./dist/effect${major}`
  const { peerDependencies } = JSON.parse(fs.readFileSync(path.join(root, built, "package.json"), "utf8"))
  const oldest = (name: string) => lowestOf(peerDependencies[name]).map((version) => `${name}@${version}`)
  for (const ioredis of oldest("ioredis")) {
    const peers = [...["effect", ...optionalPeers].flatMap(oldest), ioredis]
    it(`Every public function works with ${peers.join(", ")}`, async () => {
      const folder = project(`oldest-${major}-${ioredis}`)
      await pnpm(folder, await pack(built), ...peers)
      for (const file of ["released.mjs", "smoke.mjs"]) {
        fs.copyFileSync(path.join(root, "test/package", file), path.join(folder, file))
      }
      assert.match(await run(folder, process.execPath, "smoke.mjs", server.url, http), /\d\d public names\n$/)
    })
  }
}
