/** `.ci/run`, with a stand-in for npm. */
import { assert, it, onTestFinished } from "@effect/vitest"
import { execSync, spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { needsLinux } from "../support/needs.js"

const failure = " FAIL  |core| a.test.ts > A title\nAssertionError: a reason"

/** Only `npm test` fails. */
const npm = `#!/bin/sh
echo "npm $*"
[ "$1" != test ] || { echo "${failure}\n at a.test.ts:1" >&2; exit 1; }
`

const run = (...args: ReadonlyArray<string>) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-ci-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  fs.writeFileSync(path.join(folder, "npm"), npm, { mode: 0o755 })
  const env = { ...process.env, PATH: `${folder}:${process.env["PATH"]}` }
  return spawnSync(".ci/run", args, { env, encoding: "utf8" })
}

it("CI goes on after a failure, ends with the failed tests and each part's result and time, and fails", (context) => {
  needsLinux(context, "timeout")
  const { status, stdout } = run()
  assert.include(stdout, `--project faults\n${failure}\n\ntest `)
  assert.match(stdout, /\ntest +FAILED +\d+ s\n(\S+ +passed +\d+ s\n){4,}$/)
  assert.strictEqual(status, 1)
})

it("CI runs the one part that is named, and lists the parts if there is no such part", (context) => {
  needsLinux(context, "timeout")
  const [one, none] = [run("released"), run("relased")]
  assert.deepStrictEqual([one.status, one.stdout.match(/^npm .*/gm)], [0, ["npm run test:released"]])
  assert.deepStrictEqual([none.status, none.stdout], [2, ""])
  assert.include(none.stderr, "test verify released")
})

it("The extended part runs only by name", (context) => {
  needsLinux(context, "timeout")
  assert.notInclude(run().stdout, "extended")
  assert.deepStrictEqual(run("extended").stdout.match(/^npm .*/gm), ["npm run test:extended"])
})

it("Every test file belongs to a part, and none to both the default run and the extended part", (context) => {
  needsLinux(context, "sh")
  const { scripts } = JSON.parse(fs.readFileSync("package.json", "utf8"))
  const filesOf = (command: string): ReadonlyArray<string> =>
    execSync(command, { encoding: "utf8" }).match(/\S+\.test\.ts/g) ?? []
  const runBy = (script: string) =>
    filesOf(`npx vitest list --filesOnly ${/vitest run ([^&]*)/.exec(scripts[script])![1]}`)
  const usual = new Set(["test", "verify:rest", "test:slow"].flatMap(runBy))
  const all = filesOf("find test examples -name node_modules -prune -o -name '.*' -prune -o -name '*.test.ts' -print")
  assert.sameMembers([...usual, ...runBy("test:extended")], [...all])
})
