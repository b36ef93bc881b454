/** A release's changelog, its urls, and the reasons to refuse it. */
import { assert, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { addressesOf, changesOf, obstaclesOf, publishOptionsOf } from "../../scripts/build/release.mjs"

const changelog = `# Changelog

## [Unreleased]

### Fixed

- Effect 3 only: a change
  of two lines.

## 4.1.0 and 3.1.0 - 2027-02-01

### Added

- For both.
- Effect 4 only: another.

## 3.0.1 - 2027-01-09

### Fixed

- Of an edition alone.
`

it("an edition's changelog has its own releases and changes", () => {
  assert.strictEqual(
    changesOf({ version: "4.1.0" }, changelog),
    `# Changelog for Effect 4

## [Unreleased]

## 4.1.0 - 2027-02-01

### Added

- For both.
- Effect 4 only: another.

`
  )
  const ofEffect3 = changesOf({ version: "3.1.0" }, changelog)
  for (const own of ["## 3.1.0 - 2027-02-01", "## 3.0.1 - 2027-01-09", "of two lines", "- For both."]) {
    assert.include(ofEffect3, own)
  }
  assert.notInclude(ofEffect3, "another")
})

it("the homepage, repository and bugs urls of a package derive from one address", () => {
  assert.deepStrictEqual(addressesOf("github:owner/name"), {
    homepage: "https://owner.github.io/name/",
    repository: { type: "git", url: "git+https://github.com/owner/name.git" },
    bugs: { url: "https://github.com/owner/name/issues" }
  })
  assert.deepStrictEqual(addressesOf(""), {})
})

const ready = {
  changelog,
  readme: "npm install effect-dlock",
  repository: "github:owner/name",
  tag: "v4.1.0",
  versions: ["4.1.0", "3.1.0"]
}

it.each(["v4.1.0", "v3.1.0"])("a complete release can have the tag %s", (tag) => {
  assert.deepStrictEqual(obstaclesOf({ ...ready, tag }), [])
})

it.each([
  [{ tag: "v4.1.1" }, "v4.1.1 differs from the version"],
  [{ tag: "v4.1.0-rc.1" }, "differs from the version"],
  [{ tag: "4.1.0" }, "Use v4.1.0"],
  [{ readme: "The package is not on npm yet." }, "README.md"],
  [{ readme: "Not on\nnpm yet." }, "README.md"],
  [{ repository: "" }, "package.json"],
  [{ versions: ["4.1.0", "3.1.1"] }, "## 3.1.1 - "]
])("a release with %j is refused", (change, reason) => {
  const obstacles = obstaclesOf({ ...ready, ...change })
  assert.lengthOf(obstacles, 1)
  assert.include(obstacles[0], reason)
})

it("npm is told the dist-tag of a package that has its own", () => {
  const tagged = { publishConfig: { tag: "effect3" } }
  assert.deepStrictEqual(publishOptionsOf(tagged), ["--access", "public", "--tag", "effect3"])
  assert.deepStrictEqual(publishOptionsOf({}), ["--access", "public"])
})

it("the release check fails with its reasons before it builds anything", () => {
  const { status, stderr, stdout } = spawnSync(process.execPath, ["scripts/release.mjs", "v0.0.0"], {
    cwd: new URL("../..", import.meta.url),
    encoding: "utf8"
  })
  assert.deepStrictEqual([status, stdout], [1, ""])
  assert.include(stderr, "v0.0.0 differs from the version")
})
