/** What somebody meets in the first minutes with a clone or with the package. */
import { assert, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { link, writeDocuments } from "../scripts/build/documents.mjs"

it("`npm test` reports a missing Redis before it checks anything", () => {
  const env = { ...process.env, REDIS_SERVER: "./no-such-server" }
  const { status, stderr, stdout } = spawnSync("npm", ["test", "--silent"], { env, encoding: "utf8" })
  assert.deepStrictEqual([status, stdout], [1, ""])
  assert.include(stderr, "REDIS_SERVER is ./no-such-server, which is not an executable file.")
})

it.for(["README.md", "docs/protocol.md"])("%s says so if a file is only in the repository", (file, context) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-documents-"))
  context.onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  writeDocuments(folder)
  // The build writes the changelog separately.
  const isShipped = (target: string) => target === "CHANGELOG.md" || fs.existsSync(path.join(folder, target))
  const misleading = fs.readFileSync(file, "utf8").split(/\.\s/).filter((sentence) =>
    !sentence.includes("repository") &&
    [...sentence.matchAll(link)].some(([, , , to]) => !isShipped(path.join(path.dirname(file), to!)))
  )
  assert.deepStrictEqual(misleading, [])
})
