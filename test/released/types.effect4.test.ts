/** `npm run check` compares the present types with those of 4.0.0. This does the same for later releases. */
import { assert, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { releases, unpacked } from "./releases.js"

const root = fileURLToPath(new URL("../..", import.meta.url))

/** A module that imports each exported type of a release from the present sources. */
const typeImports = (declarations: string): string =>
  fs.readdirSync(declarations).filter((file) => /^[A-Z]\w*\.d\.ts$/.test(file)).flatMap((file) => {
    const module = path.basename(file, ".d.ts")
    const types = fs.readFileSync(path.join(declarations, file), "utf8").matchAll(/^export (?:interface|type) (\w+)/gm)
    return [...types].map(([, name]) => `export type { ${name} as ${module}_${name} } from "effect-dlock/${module}"`)
  }).join("\n")

it.each(releases.slice(1))("Every export of %s still exists, and its type still fits", (release) => {
  const all = fileURLToPath(unpacked(release, 4))
  const folder = fs.mkdtempSync(path.join(all, "types-"))
  const pairs = fs.readFileSync(new URL("programs/exports.ts", import.meta.url), "utf8")
  const files = {
    "pairs.ts": pairs.replaceAll("../../package/api/released/", "../package/needs-effect-4/"),
    "names.ts": typeImports(path.join(all, "package/needs-effect-4")),
    "tsconfig.json": JSON.stringify({ extends: path.join(root, "tsconfig.json"), include: ["*.ts"] })
  }
  assert.notStrictEqual(files["pairs.ts"], pairs)
  assert.include(files["names.ts"], "Dlock_Options")
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(folder, name), text)
  const tsc = path.join(root, "node_modules/typescript7/bin/tsc")
  const { status, stdout } = spawnSync(process.execPath, [tsc, "--project", folder], { encoding: "utf8" })
  fs.rmSync(folder, { recursive: true })
  assert.deepStrictEqual({ status, stdout }, { status: 0, stdout: "" })
})
