/** `npm run demo`, and its picture in the README. */
import { assert, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { promisify } from "node:util"

const titleOf = (file: string): string => /<title[^>]*>(.*?)<\/title>/.exec(fs.readFileSync(file, "utf8"))?.[1] ?? ""

it("The demo passes its own checks, and matches its picture in the README", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "demo-"))
  const drawn = path.join(folder, "demo.svg")
  const options = ["--import", "tsx", "examples/demo/main.ts", "--picture", drawn]
  const { REDIS_URL: _, ...env } = process.env
  const { stdout } = await promisify(execFile)(process.execPath, options, { env })
  assert.match(stdout, /✔ One job for each question/)
  assert.match(stdout, /✔ Overlaps: none/)
  assert.include(titleOf(drawn), "worker 2 holds the lock and is killed. worker 3 holds the lock and is frozen.")
  assert.strictEqual(titleOf(drawn), titleOf("docs/demo.svg"))
  fs.rmSync(folder, { recursive: true })
})

it("The demo runs in memory if it cannot get a server, and its advice works in a clone", async () => {
  const { REDIS_URL: _, ...env } = process.env
  const options = { env: { ...env, REDIS_SERVER: "no-such-server" } }
  const { stdout } = await promisify(execFile)(process.execPath, ["--import", "tsx", "examples/demo/main.ts"], options)
  assert.include(stdout, "Dlock.layerMemory")
  assert.match(stdout, /✔ Overlaps: none/)
  const [advice = "no advice"] = /npm run \S+ -- top/.exec(stdout) ?? []
  const help = await promisify(execFile)("npm", [...advice.split(" ").slice(1), "--help"])
  assert.include(help.stdout, "dlock top")
})
