/**
 * `npm run release:check -- v4.23.0` checks a release, builds it and runs `npm publish --dry-run`.
 *
 * With `--publish`, it publishes the `dist` that such a check has built. It then has the right to publish, so it
 * must work without any installed package.
 */
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { parseArgs } from "node:util"
import { editions, folderOf, root } from "./build/editions.mjs"
import { candidate, obstaclesOf, publishOptionsOf } from "./build/release.mjs"

const fail = (message) => {
  console.error(message)
  process.exit(1)
}

const npm = (...args) => {
  if (spawnSync("npm", args, { cwd: root, stdio: "inherit" }).status !== 0) fail(`npm ${args.join(" ")} failed.`)
}

const publishedVersionsOf = (name) => {
  const { status, stderr, stdout } = spawnSync("npm", ["view", name, "versions", "--json"], { encoding: "utf8" })
  const answer = JSON.parse(stdout || "[]")
  // npm may print a single version without a list.
  if (status === 0) return [answer].flat()
  return answer.error?.code === "E404" ? [] : fail(`npm could not list the versions of ${name}:\n${stderr}`)
}

const { positionals: [tag], values: { publish } } = parseArgs({
  allowPositionals: true,
  options: { publish: { type: "boolean" } }
})
if (tag === undefined) fail(`Name the tag of the release: npm run release:check -- v${editions[0].version}`)

const obstacles = obstaclesOf(candidate(tag))
if (obstacles.length > 0) fail([`${tag} cannot be released:`, ...obstacles].join("\n- "))

if (!publish) npm("run", "build")

// Effect 4 comes first, because npm makes a package's first version `latest`, whatever its tag.
for (const folder of [...editions.map(folderOf), path.join(root, "dist/cli")]) {
  const manifest = JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8"))
  const { name, version } = manifest
  // A release can be of one edition only, and one that failed half-way can be repeated.
  if (publishedVersionsOf(name).includes(version)) console.log(`Skipping ${name}@${version}, which npm already has.`)
  else npm("publish", folder, ...publishOptionsOf(manifest), ...publish ? [] : ["--dry-run"])
}

if (!publish) console.log(`${tag} passed the check. Nothing was published.`)
