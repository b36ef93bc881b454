import { assert, it, onTestFinished } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"

/** Its build says that it has begun, and ends when its input does. */
const builder = `
  import * as fs from "node:fs"
  import { text } from "node:stream/consumers"
  import { buildOnce } from "${new URL("buildOnce.mjs", import.meta.url).href}"
  const built = buildOnce("built", async (folder) => {
    fs.appendFileSync("builds", "build;")
    fs.writeFileSync(folder + "/result", await text(process.stdin))
  })
  console.log("asked")
  await built`

const workshop = () => {
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), "build-once-"))
  onTestFinished(() => fs.rmSync(cwd, { recursive: true }))
  const start = async () => {
    const child = spawn(process.execPath, ["--input-type=module", "-e", builder], { cwd })
    onTestFinished(() => void child.kill())
    const exited = once(child, "exit")
    await once(child.stdout, "data")
    return { child, exited }
  }
  return { cwd, read: (file: string) => fs.readFileSync(path.join(cwd, file), "utf8"), start }
}

it("Of two parallel processes, one builds the folder, and the other waits for it", async () => {
  const { read, start } = workshop()
  const [first, second] = [await start(), await start()]
  first.child.stdin.end("first")
  assert.deepStrictEqual(await second.exited, [0, null])
  assert.deepStrictEqual([read("builds"), read("built/result")], ["build;", "first"])
})

it("A build that was killed leaves no folder, and the next process builds it", async () => {
  const { cwd, read, start } = workshop()
  const killed = await start()
  killed.child.kill("SIGKILL")
  await killed.exited
  assert.isFalse(fs.existsSync(path.join(cwd, "built")))
  const next = await start()
  next.child.stdin.end("next")
  await next.exited
  assert.deepStrictEqual([read("builds"), read("built/result")], ["build;build;", "next"])
})
