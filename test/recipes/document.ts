/** Writes the files of `examples` into the pages that show them. Part of `npm run generate`. */
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"
import { generated } from "../support/generated.js"

const root = new URL("../../", import.meta.url)

const show = (example: string): string =>
  `[${example}](../${example})\n\n\`\`\`ts\n${fs.readFileSync(new URL(example, root), "utf8")}\`\`\``

export const documents = ["effect", "guide", "migrating", "promises", "recipes"].map((page) =>
  generated(`docs/${page}.md`, show)
)

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  for (const { file, read } of documents) fs.writeFileSync(file, read().right)
}
