/** What somebody meets in the first minutes with a clone. */
import { assert, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"

it("`npm test` reports a missing Redis before it checks anything", () => {
  const env = { ...process.env, REDIS_SERVER: "./no-such-server" }
  const { status, stderr, stdout } = spawnSync("npm", ["test", "--silent"], { env, encoding: "utf8" })
  assert.deepStrictEqual([status, stdout], [1, ""])
  assert.include(stderr, "REDIS_SERVER is ./no-such-server, which is not an executable file.")
})
