/** Lets a global setup skip work that no selected test file needs. It reads that from the files, so no list can go stale. */
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import type { TestProject } from "vitest/node"

const tests = fileURLToPath(new URL("..", import.meta.url))

/** Whether the path or the text matches, of one of these files or of a helper that they import, however indirectly. */
export const mentions = (files: ReadonlyArray<string>, pattern: RegExp): boolean => {
  const reached = new Set(files)
  for (const file of reached) {
    const text = fs.readFileSync(file, "utf8")
    if (pattern.test(file) || pattern.test(text)) return true
    for (const [name] of text.matchAll(/(?<=")\.\.?\/[^"\n]+(?=\.js")/g)) {
      const helper = path.resolve(file, "..", `${name}.ts`)
      if (helper.startsWith(tests) && fs.existsSync(helper)) reached.add(helper)
    }
  }
  return false
}

/** Always true where the files are not known: watch mode can select others later, and `vitest list` names none. */
export const isNeeded = ({ vitest }: TestProject, pattern: RegExp): boolean => {
  const selected = vitest.state.getPaths()
  return vitest.config.watch || selected.length === 0 || mentions(selected, pattern)
}
