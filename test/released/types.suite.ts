/** Compares the present types with the declarations of releases, on both editions. */
import { assert, it, onTestFinished } from "@effect/vitest"
import { execFileSync, spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import type { Release } from "./releases.js"
import { folderOf, releases } from "./releases.js"

const root = fileURLToPath(new URL("../..", import.meta.url))

const withPresentTags = (text: string, module: string): string =>
  text.replace(
    /^export declare class (Dlock|Redis|PubSub) extends [^}]*\}/m,
    `import { $1 } from "effect-dlock/${module}"\nexport { $1 }`
  )

const tsc = path.join(root, "node_modules/typescript7/bin/tsc")

const editionFiles = {
  4: { "#edition": "src/internal/edition.js", "#http-edition": "src/internal/http/httpEdition.js" },
  3: { "#edition": "effect3/shim/edition.js", "#http-edition": "effect3/shim/http/edition.js" }
}

/**
 * Those for Effect 3 must bypass the shim, which gives `effect/…` the names of Effect 4. Those of 4.0.0 get the present
 * service tags, because two tags fit only if their services fit both ways, and these have gained members since.
 */
const writeDeclarations = (to: string, release: Release, major: 3 | 4): void => {
  const project = path.join(fileURLToPath(folderOf(release)), major === 3 ? "effect3" : "", "tsconfig.build.json")
  execFileSync(process.execPath, [tsc, "-p", project, "--noCheck", "--declarationMap", "false", "--outDir", to])
  for (const file of fs.readdirSync(to, { recursive: true, encoding: "utf8" })) {
    if (!file.endsWith(".d.ts")) continue
    let text = fs.readFileSync(path.join(to, file), "utf8")
    for (const [name, own] of Object.entries(editionFiles[major])) {
      text = text.replaceAll(`"${name}"`, JSON.stringify(path.join(to, own)))
    }
    if (major === 3) text = text.replaceAll(`"effect/http/`, `"@effect/platform/`).replaceAll(`"effect/`, `"effect3/`)
    const module = path.basename(file, ".d.ts")
    fs.writeFileSync(path.join(to, file), release === "4.0.0" ? withPresentTags(text, module) : text)
  }
}

/** The names of the types that each public module exports. */
const typesByModule = (declarations: string): ReadonlyMap<string, ReadonlyArray<string>> =>
  new Map(
    fs.readdirSync(declarations).filter((file) => /^[A-Z]\w*\.d\.ts$/.test(file)).map((file) => [
      path.basename(file, ".d.ts"),
      fs.readFileSync(path.join(declarations, file), "utf8").match(/(?<=^export (interface|type) )\w+/gm) ?? []
    ])
  )

/** Writes the programs that compare a release with the present sources. */
const writePrograms = (folder: string, release: Release, major: 3 | 4): void => {
  writeDeclarations(path.join(folder, "released"), release, major)
  const modules = typesByModule(path.join(folder, "released/src"))
  assert.include(modules.get("Dlock") ?? [], "Options")
  const names = [...modules.keys()]
  // The last release has all of them, so a misspelled name is not taken for a newer type.
  const lacks = (type: string) => release !== releases.at(-1) && !modules.get("DlockPromise")?.includes(type)
  const files = {
    "then.ts": names.map((name) => `export * as ${name} from "./released/src/${name}.js"`),
    "now.ts": names.map((name) => `export * as ${name} from "effect-dlock/${name}"`),
    "types.ts": [...modules].flatMap(([name, types]) =>
      types.map((type) => `export type { ${type} as ${name}_${type} } from "effect-dlock/${name}"`)
    ),
    "pairs.ts": fs.readFileSync(new URL("programs/exports.ts", import.meta.url), "utf8").split("\n")
      .filter((line) => !line.match(/(?<=Then\.DlockPromise\.)\w+/g)?.some(lacks))
  }
  for (const [name, lines] of Object.entries(files)) fs.writeFileSync(path.join(folder, name), lines.join("\n"))
}

/** One compilation for all of them, because most of its time goes to the present sources. An error names its release. */
export const compareTypes = (chosen: ReadonlyArray<Release>): void =>
  it.each([4, 3] as const)(`Every export of ${chosen.join(", ")} still exists and fits, on Effect %i`, (major) => {
    const folder = fs.mkdtempSync(fileURLToPath(new URL("../types-", folderOf(releases[0]))))
    onTestFinished(() => fs.rmSync(folder, { recursive: true }))
    for (const release of chosen) writePrograms(path.join(folder, release), release, major)
    const config = { extends: path.join(root, major === 3 ? "effect3" : "", "tsconfig.json"), include: ["*/*.ts"] }
    fs.writeFileSync(path.join(folder, "tsconfig.json"), JSON.stringify(config))
    const { status, stdout } = spawnSync(process.execPath, [tsc, "--project", folder], { encoding: "utf8" })
    assert.deepStrictEqual({ status, stdout }, { status: 0, stdout: "" })
  }, 600_000)
