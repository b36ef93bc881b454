/**
 * Documents with generated parts. `npm run generate` writes the text between `<!-- name, written by npm run generate
 * -->` and `<!-- end -->`.
 */
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"

export interface Generated {
  readonly file: string
  /** Returns the file's actual and expected contents. */
  readonly read: () => { readonly present: string; readonly right: string }
}

const part = /(<!-- ([\w./]+), written by npm run generate -->\n).*?<!-- end -->/gs

/** `path` is relative to the project root. `write` returns the text of the named part. */
export const generated = (path: string, write: (name: string) => string): Generated => {
  const file = fileURLToPath(new URL(`../../${path}`, import.meta.url))
  return {
    file,
    read: () => {
      const present = fs.readFileSync(file, "utf8")
      const right = present.replaceAll(
        part,
        (_, start: string, name: string) => `${start}${write(name)}\n<!-- end -->`
      )
      return { present, right }
    }
  }
}
