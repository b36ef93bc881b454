/**
 * `npm run lint`: checks for awkward words, long sentences and long table cells in README, CONTRIBUTING, docs, and the
 * doc comments of public modules. Code, quotations and generated text are skipped.
 */
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"

const maxWords = 28
const maxCellChars = 300

/** Words that make readers stumble, each with a suggested replacement. */
const words: ReadonlyArray<readonly [RegExp, string]> = [
  [/\b(anybody|everybody|nobody|somebody|whoever)\b/i, "name the process, caller, holder or waiter"],
  [/^(Who|Whose|What) [^?]*$/, "start with a noun"],
  [/\ball (that|who)\b/i, "name what, such as \"all callers that\""],
  [/(?<!\bthere )\b(is|are|was|were) no (?!longer\b|more\b|less\b)/i, "\"is not\", \"has no\" or \"there is no\""],
  [/\b(is|are|was|were|be|been) had\b/i, "\"acquired\" or \"available\""],
  [/\b(is|are|was|were) to (?!the\b|a\b)/i, "\"must\" or \"should\""],
  [/\bmay be\b/i, "\"can be\" or \"is perhaps\""],
  [/\b(is|are|was|were) over\b/i, "\"ends\", \"has ended\" or \"has passed\""],
  [/\b(gives?|given|gave|giving) (it |them )?back\b/i, "\"release\" or \"return\""],
  [/\b(goes|go|going|went) on\b/i, "\"continue\""],
  [/\b(tells?|told) of\b/i, "\"notify\" or \"report\""],
  [/\bheeds?\b/i, "\"respect\" or \"follow\""],
  [/\bbeside\b/i, "\"next to\", \"besides\" or \"compared with\""],
  [/\bfor ever\b/i, "\"forever\""],
  [/\bbut for\b/i, "\"except for\""],
  [/\ball the same\b/i, "\"still\" or \"anyway\""],
  [/\bnothing but\b/i, "\"only\""],
  [/\bof (yours|ours)\b/i, "\"your own\""],
  [/\b(in truth|as to)\b/i, "leave it out, or \"about\""]
]

const blank = (text: string): string => text.replaceAll(/[^\n]/g, "")

/** Extracts the prose and preserves line numbers. */
const proseOf = (text: string): string =>
  text
    .replaceAll(/<!-- [^\n]*written by npm run generate -->.*?<!-- end -->|^```.*?^```$/gms, blank)
    .replaceAll(/`[^`\n]+`|"[^"\n]+"/g, "code")
    .replaceAll(/!?\[([^\]]*)\]\([^)\s]*\)/g, "$1")

/** Extracts the doc comments and preserves line numbers. Tag lines become blank. */
export const docCommentsOf = (source: string): string =>
  source.split(/(^ *\/\*\*.*?\*\/)/gms).map((part, i) =>
    i % 2 === 0 ? blank(part) : part.replaceAll(/^ *(\/\*\*|\*\/|\*) ?|\*\/$/gm, "").replaceAll(/^@.*$/gm, "")
  ).join("")

/** Sentences, list items, headings and cells. A colon and a semicolon end a sentence, too. */
const boundary = /(\n(?:[ \t]*\n)+|\n(?=[ \t]*(?:[-*#|]|\d+\.) ?)|(?<=[.!?:;][)*]*)\s+| ?\| ?)/

/** Describes each problem in a text in one line. */
export const problems = (file: string, text: string): ReadonlyArray<string> => {
  const found: Array<string> = []
  let line = 1
  for (const [i, part] of proseOf(text).split(boundary).entries()) {
    const at = `${file}:${line}`
    line += part.split("\n").length - 1
    if (i % 2 === 1) continue
    const sentence = part.replace(/^\s*([#*-]+|\d+\.)\s+/, "").replaceAll(/\s+/g, " ").replaceAll("**", "")
    const count = sentence.trim().split(" ").length
    if (count > maxWords) found.push(`${at} a sentence of ${count} words, at most ${maxWords}: ${sentence}`)
    for (const [pattern, advice] of words) {
      const match = pattern.exec(sentence)
      if (match !== null) found.push(`${at} "${match[0].slice(0, 20)}": ${advice}`)
    }
  }
  for (const [i, row] of proseOf(text).split("\n").entries()) {
    const longest = row.startsWith("|") ? Math.max(...row.split("|").map((cell) => cell.trim().length)) : 0
    if (longest > maxCellChars) found.push(`${file}:${i + 1} a cell of ${longest} characters, at most ${maxCellChars}`)
  }
  return found
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const filesIn = (folder: string, extension: string) =>
    fs.readdirSync(folder).filter((name) => name.endsWith(extension)).map((name) => `${folder}/${name}`)
  const all = ["README.md", "CONTRIBUTING.md", ...filesIn("docs", ".md"), ...filesIn("src", ".ts")]
  const found = (process.argv.length > 2 ? process.argv.slice(2) : all).flatMap((file) => {
    const text = fs.readFileSync(file, "utf8")
    return problems(file, file.endsWith(".ts") ? docCommentsOf(text) : text)
  })
  for (const problem of found) console.error(problem)
  if (found.length > 0) process.exitCode = 1
}
