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
  assert.include(stdout, `test:slow\n${failure}\n\ntest `)
  assert.match(stdout, /\ntest +FAILED +\d+ s\n(\S+ +passed +\d+ s\n){2}$/)
  assert.strictEqual(status, 1)
})

it("CI runs the one part that is named, and lists the parts if there is no such part", (context) => {
  needsLinux(context, "timeout")
  const [one, none] = [run("slow"), run("slo")]
  assert.deepStrictEqual([one.status, one.stdout.match(/^npm .*/gm)], [0, ["npm run test:slow"]])
  assert.deepStrictEqual([none.status, none.stdout], [2, ""])
  assert.include(none.stderr, "test verify slow")
})

const commandsOf = (...args: ReadonlyArray<string>): ReadonlyArray<string> =>
  run(...args).stdout.match(/^npm .*/gm) ?? []

it("The extended parts run only by name, together or singly", (context) => {
  needsLinux(context, "timeout")
  assert.notInclude(run().stdout, "extended")
  const parts = run("extended").stdout.match(/(?<=^== ).*/gm) ?? []
  assert.includeMembers(parts, ["extended-lua", "extended-effect3", "extended-ioredis5"])
  assert.deepStrictEqual(parts.flatMap((part) => commandsOf(part)), [...commandsOf("extended")])
})

const { scripts } = JSON.parse(fs.readFileSync("package.json", "utf8"))

const filesOf = (command: string): ReadonlyArray<string> =>
  execSync(command, { encoding: "utf8" }).match(/\S+\.test\.ts/g) ?? []

const all = () =>
  filesOf("find test examples -name node_modules -prune -o -name '.*' -prune -o -name '*.test.ts' -print")

it("Every test file belongs to a part, and none to both the gate and the extended parts", (context) => {
  needsLinux(context, "sh")
  const runBy = (commands: ReadonlyArray<string>) =>
    filesOf(`npx vitest list --filesOnly ${commands.join(" ").match(/--project \S+/g)!.join(" ")}`)
  const gate = runBy([scripts["test"], scripts["verify:rest"], scripts["test:slow"]])
  // `plain-lua` runs tests of the store a second time, on other scripts.
  const extended = runBy(commandsOf("extended").filter((command) => command.startsWith("npm run vitest")))
    .filter((file) => !file.startsWith("test/store/"))
  assert.sameMembers([...gate, ...extended], [...all()])
})

it("Each name in the list for ioredis 5 finds a test file", () => {
  const [names, files] = [String(scripts["test:ioredis5"]).split(" -- ")[1]!.split(" "), all()]
  assert.deepStrictEqual(names.filter((name) => !files.some((file) => file.includes(name))), [])
})
