/** Writes the files of `examples` into the pages that show them. Part of `npm run generate`. */
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"
import { generated } from "../support/generated.js"

const root = new URL("../../", import.meta.url)

/** The parts of a file that its page has already shown in another example, each with the comment that replaces it. */
const repeatedParts: Readonly<Record<string, ReadonlyArray<readonly [RegExp, string]>>> = {
  "examples/fastify.ts": [
    [/^\/\*\* Calls a payment service.*?^\}$/ms, "// … `post`, as in Express"],
    [/^ {2}try \{$.*?^ {2}\}$/ms, "  // … `locks.withLock` and the handling of its errors, as in Express"],
    [/^app\.put<.*?^\}\)$/ms, "// … the `/prices` route, as in Express"]
  ]
}

const codeOf = (example: string): string =>
  (repeatedParts[example] ?? []).reduce(
    (code, [part, comment]) => code.replace(part, comment),
    fs.readFileSync(new URL(example, root), "utf8")
  )

const show = (example: string): string => `[${example}](../${example})\n\n\`\`\`ts\n${codeOf(example)}\`\`\``

export const pages = [
  "README.md",
  ...fs.readdirSync(new URL("docs", root), { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".md")).map((file) => `docs/${file}`)
]

export const documents = pages.filter((page) => /^docs\/[^/]+$/.test(page)).map((page) => generated(page, show))

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  for (const { file, read } of documents) fs.writeFileSync(file, read().right)
}
