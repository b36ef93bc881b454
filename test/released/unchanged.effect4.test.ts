/** In CI, `test:released` may skip a file only if today's version of it proves the same. */
import { assert, it, onTestFinished } from "@effect/vitest"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { unchanged } from "./unchanged.js"

type Files = Readonly<Record<string, string | undefined>>

const test = "test/a.test.ts"

const release: Files = {
  "package.json": JSON.stringify({ imports: { "#test-edition": "./test/support/edition.ts" } }),
  "src/index.ts": "export const library = 1",
  [test]: `import "../src/index.js"; import { check } from "./helper.js"; check(1)`,
  "test/helper.ts": `import "./rows.json"; export { check } from "#test-edition"`,
  "test/rows.json": "[1]",
  "test/support/edition.ts": "export const check = (value) => value === 1"
}

const checkOut = (files: Files): string => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-unchanged-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  for (const [name, text] of Object.entries({ ...release, ...files })) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    if (text !== undefined) fs.writeFileSync(path.join(folder, name), text)
  }
  return folder
}

it("A change of the library or of another test leaves a file unchanged", async () => {
  const now = checkOut({ "src/index.ts": "export const library = 2", "test/b.test.ts": "" })
  assert.deepStrictEqual(await unchanged(checkOut({}), now, [test]), [test])
})

it.each([
  ["an assertion", test],
  ["a helper's helper", "test/support/edition.ts"],
  ["an imported fixture", "test/rows.json"]
])("Editing or deleting %s brings the file back", async (_, file) => {
  for (const text of [release[file]!.replace("1", "2"), undefined]) {
    assert.isEmpty(await unchanged(checkOut({}), checkOut({ [file]: text }), [test]))
  }
})

it.each([
  [test, `import * as fs from "node:fs"; fs.readFileSync(folder + name)`],
  ["test/helper.ts", `spawnWorker(new URL("worker.ts", import.meta.url))`],
  ["test/support/edition.ts", `read("docs/operations.md")`]
])("A file never counts as unchanged if %s has: %s", async (file, code) => {
  const both = checkOut({ [file]: `${release[file]}\n${code}` })
  assert.isEmpty(await unchanged(both, both, [test]))
})
