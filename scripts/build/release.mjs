/** The parts of a release other than code: addresses and a changelog. */
import * as fs from "node:fs"
import * as path from "node:path"
import { editions, root } from "./editions.mjs"

const read = (name) => fs.readFileSync(path.join(root, name), "utf8")

/** Derives all addresses of a package from `repository` in the root package.json: `github:owner/name`. */
export const addressesOf = (repository) => {
  const [, owner, name] = /^github:([\w.-]+)\/([\w.-]+)$/.exec(repository) ?? []
  if (name === undefined) return {}
  const url = `https://github.com/${owner}/${name}`
  return {
    homepage: `https://${owner}.github.io/${name}/`,
    repository: { type: "git", url: `git+${url}.git` },
    bugs: { url: `${url}/issues` }
  }
}

export const addresses = addressesOf(JSON.parse(read("package.json")).repository)

const majorOf = ({ version }) => version.split(".")[0]

/** The changelog of one edition. Omits the releases and changes that apply only to the other edition. */
export const changesOf = (edition, changelog) => {
  const major = majorOf(edition)
  const [intro, ...releases] = changelog.split(/^(?=## )/m)
  const own = releases.flatMap((release) => {
    const [title] = release.split("\n", 1)
    const named = title.match(/\d+\.\d+\.\d+[\w.-]*/g) ?? []
    const version = named.find((one) => one.startsWith(`${major}.`))
    if (named.length > 0 && version === undefined) return []
    const changes = release.slice(title.length)
      .replace(/^- Effect (\d) only: .*\n(?: {2}.*\n)*/gm, (change, only) => only === major ? change : "")
      .replace(/^### .*\n+(?=#|(?![^]))/gm, "")
    return [title.replace(/\d.*?(?= - |$)/, version ?? "") + changes]
  })
  return [intro.replace("# Changelog", `# Changelog for Effect ${major}`), ...own].join("")
}

export const changelog = (edition) => changesOf(edition, read("CHANGELOG.md"))

/** The tasks that remain before a release. */
export const missing = () => {
  const unnamed = editions.filter((edition) => !changelog(edition).includes(`\n## ${edition.version} - `))
  const todo = []
  if (addresses.repository === undefined) {
    todo.push(`package.json: "repository" should be "github:owner/name". Homepage and bugs follow from it.`)
  }
  if (unnamed.length > 0) {
    todo.push(`CHANGELOG.md: a section "## ${unnamed.map(({ version }) => version).join(" and ")} - date"`)
  }
  return todo
}
