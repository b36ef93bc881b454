/** The metadata of a package: its changelog and its urls. */
import { assert, it } from "@effect/vitest"
import { addressesOf, changesOf } from "../../scripts/build/release.mjs"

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
