/** Adapts the documents for the site. */
import * as fs from "node:fs"
import * as path from "node:path"
import { root } from "../build/editions.mjs"
import { addresses } from "../build/release.mjs"

const read = (page) => fs.readFileSync(path.join(root, page), "utf8")

/** The page titles, in the order of the links in README's table of contents. Unlisted pages come last. */
const titles = () => {
  const linked = [
    ...read("README.md").split("## Documentation")[1].matchAll(/\[([^\]]+)\]\((docs\/[\w-]+\.md|[A-Z]+\.md)\)/g)
  ]
  const others = fs.readdirSync(path.join(root, "docs")).filter((file) => file.endsWith(".md"))
    .map((file) => [`docs/${file}`, path.parse(file).name])
  const all = new Map([["README.md", "effect-dlock"]])
  for (const [page, title] of [...linked.map(([, title, page]) => [page, title]), ...others]) {
    if (!all.has(page)) all.set(page, title.charAt(0).toUpperCase() + title.slice(1))
  }
  return all
}

const source = addresses.repository?.url.replace(/^git\+(.*)\.git$/, "$1/blob/main/")

/** The text of a link can contain brackets. */
const links = /(!?\[((?:[^\][]|\[[^\]]*\])*)\])\((?!\w+:|#)([^)#\s]+)(#[^)]*)?\)/g

/**
 * Writes each page into the folder and returns the files. A link points to another page or to the repository. If the
 * repository has no address, a link to it becomes plain text.
 */
export const writePages = (folder) => {
  const all = titles()
  return [...all].map(([page, title]) => {
    const file = path.join(folder, page)
    // The site adds the title of the first page itself.
    const text = page === "README.md" ? read(page).replace(/^# .*\n/, "") : read(page)
    const adapted = text.replace(links, (link, label, words, target, hash = "") => {
      const linked = path.posix.join(path.posix.dirname(page), target)
      if (all.has(linked)) return link
      if (label.startsWith("!")) return `${label}(${path.relative(path.dirname(file), path.join(root, linked))})`
      return source === undefined ? words : `${label}(${source}${linked}${hash})`
    })
    fs.mkdirSync(path.dirname(file), { recursive: true })
    fs.writeFileSync(file, `---\ntitle: ${JSON.stringify(title)}\n---\n\n${adapted}`)
    return file
  })
}
