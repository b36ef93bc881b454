/** The exact versions that these tests install, so that a new release of another package cannot fail them. */
import * as fs from "node:fs"

/** The version in the lockfile of a folder of the repository. The workflow newest.yml updates those files. */
export const locked = (name: string, folder = "."): string => {
  const { packages } = JSON.parse(
    fs.readFileSync(new URL(`../../${folder}/package-lock.json`, import.meta.url), "utf8")
  )
  const entry: { readonly name?: string; readonly version: string } = packages[`node_modules/${name}`]
  // An alias such as `ioredis5` has the real name in its entry.
  return `${entry.name ?? name}@${entry.version}`
}

/** For a package that is in no lockfile. With `NEWEST`, which newest.yml sets, it is the newest compatible version. */
export const pinned = (name: string, version: string): string => `${name}@${process.env["NEWEST"] ? "^" : ""}${version}`

export const effect = { 3: locked("effect", "effect3"), 4: locked("effect") }
