/** The release that tests run beside the present sources. It is built from its commit when a test first needs it. */
import { execFileSync, spawnSync } from "node:child_process"
import { createHash } from "node:crypto"
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"

/** Of the edition for Effect 4. That for Effect 3 differs only in its major version. */
export const version = "4.22.0"

/** The workflows find the hash in this file, and fetch only that commit. */
export const commit = "bfd51d04d63db952277bfc41b50669753305cf57"

const here = fileURLToPath(new URL(".", import.meta.url))

export const missingHistory =
  `This command builds the previous release, so run \`git fetch --depth=1 origin ${commit}\`.`

export const hasHistory = (): boolean => spawnSync("git", ["cat-file", "-e", commit], { cwd: here }).status === 0

const builder = fileURLToPath(new URL("build.mjs", import.meta.url))

/** Part of a folder's name, so that a change of the builder builds everything again. */
const builderHash = createHash("sha256").update(fs.readFileSync(builder)).digest("hex").slice(0, 8)

/** The folder with the sources of the release, and the bundles that `build.mjs` writes. */
export const previousFolder = (): URL => {
  const folder = new URL(`.built/${commit}-${builderHash}/`, import.meta.url)
  if (fs.existsSync(folder)) return folder
  if (!hasHistory()) throw new Error(missingHistory)
  // Without the hooks that redirect imports to Effect 3.
  const env = { ...process.env, NODE_OPTIONS: "" }
  execFileSync(process.execPath, [builder, commit, fileURLToPath(folder)], { env })
  return folder
}

/** Its main module for Effect 4. */
export const previousIndex = (): URL => new URL("index.js", previousFolder())
