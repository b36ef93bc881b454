/** "Tracing long-running work" of docs/monitoring.md on Effect 3. test/docs/recipes/spans.effect4.test.ts has it on Effect 4. */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { project, root, run, workspace } from "./consumers.js"
import { pack, pnpm } from "./installed.js"
import { effect, locked, pinned } from "./versions.js"

const folder = project("tracing")

beforeAll(async () => {
  const peers = [effect[3], locked("@effect/platform", "effect3"), pinned("@effect/opentelemetry", "0.64.1")]
  const sdk = [
    locked("@opentelemetry/api"),
    pinned("@opentelemetry/semantic-conventions", "1.45.0"),
    ...["context-async-hooks", "resources", "sdk-trace-base"].map((name) => pinned(`@opentelemetry/${name}`, "2.12.2"))
  ]
  await pnpm(folder, await pack("./dist/effect3"), ...peers, ...sdk)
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
