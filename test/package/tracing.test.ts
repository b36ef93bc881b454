/** "Tracing endless work" of docs/effect.md on Effect 3. test/recipes/spans.effect4.test.ts has it on Effect 4. */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { project, root, run, workspace } from "./consumers.js"
import { pack, pnpm } from "./installed.js"

const folder = project("tracing")

beforeAll(async () => {
  const effect = ["effect@3", "@effect/platform@0.97", "@effect/opentelemetry@0.64"]
  const sdk = ["api@1", "context-async-hooks@2", "resources@2", "sdk-trace-base@2", "semantic-conventions@1"]
  await pnpm(folder, await pack("./dist/effect3"), ...effect, ...sdk.map((name) => `@opentelemetry/${name}`))
  fs.copyFileSync(path.join(root, "test/package/tracing.mjs"), path.join(folder, "tracing.mjs"))
})

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

const seenIn = async (program: string): Promise<unknown> =>
  JSON.parse(await run(folder, process.execPath, "tracing.mjs", program))

it.each([
  ["Each step of a leader begins a trace, and `currentOtelSpan` works between them", "leader", 3, []],
  ["Under a lock, each step with `root` begins a trace", "lockWithRoots", 3, ["between steps: noop"]],
  ["Under a lock, only the first step without `root` begins a trace", "lock", 1, ["between steps: noop"]]
])("%s", async (_, program, roots, invalidIds) => {
  assert.deepStrictEqual(await seenIn(program), { linesInOpenSpans: 0, roots, lines: 6, invalidIds })
})

it.each(["leaderWithSdk", "leaderInFn"])("Each step that the SDK traces begins a trace too: %s", async (program) => {
  assert.deepInclude(await seenIn(program), { roots: 3 })
})
