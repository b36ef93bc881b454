/** Git for Windows converts line endings by default, which would break the build. */
import { assert, it, onTestFinished } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"

const checkOut = (autocrlf: boolean) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-checkout-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  execFileSync("git", ["-c", `core.autocrlf=${autocrlf}`, "checkout-index", "--all", `--prefix=${folder}/`])
  return (file: string) => fs.readFileSync(path.join(folder, file))
}

it("A checkout with `core.autocrlf=true` has the same bytes as any other", () => {
  const [onWindows, onLinux] = [checkOut(true), checkOut(false)]
  const files = execFileSync("git", ["ls-files"], { encoding: "utf8" }).trim().split("\n")
  assert.include(files, "README.md")
  assert.deepStrictEqual(files.filter((file) => !onWindows(file).equals(onLinux(file))), [])
})
