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

const { repository } = JSON.parse(read("package.json"))

export const addresses = addressesOf(repository)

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

/** Why a release must be refused. Its tag names the version of either edition, because one can be released alone. */
export const obstaclesOf = ({ changelog, readme, repository, tag, versions }) => {
  const obstacles = []
  const tags = versions.map((version) => `v${version}`)
  if (!tags.includes(tag)) {
    obstacles.push(`The tag ${tag} differs from the version. Use ${tags.join(" or ")}, or change the version.`)
  }
  if (/not\s+on\s+npm\s+yet/i.test(readme)) {
    obstacles.push(`README.md still says "not on npm yet". Replace that and the build steps with npm install.`)
  }
  if (addressesOf(repository).repository === undefined) {
    obstacles.push(`package.json needs "repository": "github:owner/name", for links and provenance.`)
  }
  const unnamed = versions.filter((version) => !changesOf({ version }, changelog).includes(`\n## ${version} - `))
  if (unnamed.length > 0) obstacles.push(`CHANGELOG.md needs a section "## ${unnamed.join(" and ")} - YYYY-MM-DD".`)
  return obstacles
}

/**
 * The options of `npm publish` for a package. npm obeys the tag in `publishConfig`, but reports "latest" unless it also
 * gets `--tag`.
 */
export const publishOptionsOf = ({ publishConfig }) => [
  "--access",
  "public",
  ...publishConfig === undefined ? [] : ["--tag", publishConfig.tag]
]

/** The release that this working tree would be. */
export const candidate = (tag) => ({
  changelog: read("CHANGELOG.md"),
  readme: read("README.md"),
  repository,
  tag,
  versions: editions.map(({ version }) => version)
})
