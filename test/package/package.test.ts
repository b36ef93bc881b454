/** The content of the packages, as built. `package/install.test.ts` installs them. */
import { afterAll, assert, beforeAll, describe, expect, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { publint } from "publint"
import type { RollupCache } from "rollup"
import { rollup } from "rollup"
import ts from "typescript"
import { linked } from "../../scripts/build/documents.mjs"
import type { Edition } from "./consumers.js"
import { bin, declarationsIn, editions, evaluate, filesIn, link, root, run, workspace } from "./consumers.js"
import { apiOf } from "./contents.js"
import { hoversIn } from "./editor.js"

const modules = fs.readdirSync(path.join(root, "src")).flatMap((file) => /^([A-Z]\w*)\.ts$/.exec(file)?.[1] ?? [])

const read = (...file: ReadonlyArray<string>): string => fs.readFileSync(path.join(root, ...file), "utf8")

const manifestOf = (folder: string) => JSON.parse(read(folder, "package.json"))

const importsOf = (file: string): ReadonlyArray<string> =>
  ts.preProcessFile(fs.readFileSync(file, "utf8"), true, true).importedFiles.map(({ fileName }) => fileName)

/** The files that the first leads to, itself included, and the packages. */
const loadedBy = (first: string) => {
  const files = new Set<string>()
  const packages = new Set<string>()
  const visit = (file: string) => {
    if (files.has(file)) return
    files.add(file)
    for (const specifier of importsOf(file)) {
      if (specifier.startsWith(".")) visit(path.resolve(path.dirname(file), specifier))
      else packages.add(specifier)
    }
  }
  visit(first)
  return { files, packages }
}

/** Loads every public module, and tries an internal one. */
const loadAll = (load: "import" | "require") =>
  `(async () => {
  const all = await ${load}("effect-dlock")
  for (const name of ${JSON.stringify(modules)}) console.log(name, typeof await ${load}("effect-dlock/" + name))
  const { Dlock, LockLostError } = await ${load}("effect-dlock/Dlock")
  const error = await ${load}("effect-dlock/DlockError")
  console.log(all.Dlock.Dlock === Dlock, LockLostError === error.LockLostError, LockLostError === all.DlockError.LockLostError)
  try { await ${load}("effect-dlock/internal/store") } catch ({ code }) { console.log(code) }
})()`

const allLoaded = [...modules.map((name) => `${name} object`), "true true true", "ERR_PACKAGE_PATH_NOT_EXPORTED", ""]
  .join("\n")

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

const suite = (edition: Edition): void => {
  const { formats, major } = edition
  const folder = `dist/effect${major}`
  const built = `needs-effect-${major}`
  let consumer: string
  let installed: string

  beforeAll(() => {
    consumer = link(edition)
    installed = path.join(consumer, "node_modules", "effect-dlock")
  })

  const declarations = () => declarationsIn(path.join(installed, built))

  let cache: RollupCache | undefined

  /** What a bundler leaves of the package for a program. */
  const bundled = async (code: string): Promise<string> => {
    const file = path.join(consumer, "bundled.js")
    fs.writeFileSync(file, code.replace("effect-dlock", `./node_modules/effect-dlock/${built}`))
    // As `sideEffects` of our package.json says, which Rollup alone does not read.
    const bundle = await rollup({
      input: file,
      ...cache === undefined ? {} : { cache },
      external: (id) => /^(effect|ioredis|node:)/.test(id),
      treeshake: { moduleSideEffects: false }
    })
    cache = bundle.cache
    const { output: [chunk] } = await bundle.generate({})
    await bundle.close()
    return chunk.code
  }

  it("has no fault that publint finds", async () => {
    const { messages } = await publint({ pkgDir: path.join(root, folder), strict: true, pack: false })
    assert.deepStrictEqual(messages, [])
  })

  it("contains the build, the licence, the manual and the examples, and nothing else", () => {
    assert.sameMembers(
      fs.readdirSync(installed),
      ["CHANGELOG.md", "LICENSE", "README.md", "bin", "docs", "examples", built, "package.json"]
    )
    assert.match(manifestOf(folder).version, new RegExp(`^${major}\\.`))
    assert.match(read(folder, "CHANGELOG.md"), new RegExp(`^# Changelog for Effect ${major}\n`))
    assert.deepStrictEqual(filesIn(installed, /examples.demo|\.(d2|map)$/), [])
  })

  it("is packed with all its files", async () => {
    // npm 11 prints a list, and npm 12 an object.
    const packed = JSON.parse(await run(installed, "npm", "pack", "--dry-run", "--json"))
    const { entryCount } = packed[0] ?? packed["effect-dlock"]
    assert.lengthOf(filesIn(installed, /./).filter((file) => fs.statSync(file).isFile()), entryCount)
  })

  it("has documents whose links lead to files of the package", () => {
    const documents = filesIn(installed, /\.md$/)
    assert.isAbove(documents.length, 10)
    for (const file of documents) {
      for (const [, target] of fs.readFileSync(file, "utf8").matchAll(/\]\((?!\w+:|#)([^)#\s]+)/g)) {
        assert.isTrue(fs.existsSync(path.join(path.dirname(file), target!)), `${file}: ${target}`)
      }
    }
  })

  it("keeps every link to a page, a picture or an example", () => {
    const pages = ["README.md", ...filesIn(path.join(root, "docs"), /\.md$/).map((file) => path.relative(root, file))]
    const linksIn = (base: string) =>
      pages.flatMap((page) =>
        [...read(base, page).matchAll(/\]\((?!\w+:|#)([^)#\s]+)/g)]
          .map(([, target]) => path.posix.join(path.dirname(page), target!))
          .filter((target) => /^(docs|examples(?!\/demo))/.test(target))
          .map((target) => `${page}: ${target}`)
      )
    assert.isAbove(linksIn(".").filter((one) => one.includes(": examples/")).length, 10)
    assert.deepStrictEqual(linksIn(folder), linksIn("."))
  })

  it("has examples that a project's compiler and test runner do not pick up", async () => {
    assert.isNotEmpty(filesIn(installed, /examples.*\.test\.ts$/))
    fs.writeFileSync(path.join(consumer, "own.test.ts"), `import "effect-dlock"`)
    fs.writeFileSync(path.join(consumer, "tsconfig.json"), JSON.stringify({ compilerOptions: { module: "NodeNext" } }))
    const compiled = await run(consumer, process.execPath, `${root}node_modules/typescript7/bin/tsc`, "--listFilesOnly")
    assert.include(compiled, `effect-dlock/${built}/`)
    assert.notInclude(compiled, "effect-dlock/examples/")
    assert.strictEqual(await run(consumer, bin("vitest"), "list", "--filesOnly"), "own.test.ts\n")
  })

  it("explains every function in an editor: its name, a call, and each overload", () => {
    const hovers = hoversIn(consumer, modules)
    assert.deepStrictEqual([...hovers].filter(([, text]) => text === "").map(([place]) => place), [])
    for (const place of ["Dlock.once()", "service.once()"]) assert.match(hovers.get(place)!, /^Acquires the lock/)
    for (const place of ["Dlock.fanout()", "Dlock.fanout, overload 5", "service.fanout()", "instance.fanout()"]) {
      assert.match(hovers.get(place)!, /^Shares one run of the job/)
    }
  })

  it("names in @since only its own version, and those of its changelog", () => {
    const versions = [manifestOf(folder).version, ...read(folder, "CHANGELOG.md").match(/(?<=^## )[\d.]+/gm)!]
    const since = declarations().flatMap((file) => fs.readFileSync(file, "utf8").match(/(?<=@since )\S+/g) ?? [])
    assert.isNotEmpty(since)
    assert.includeMembers(versions, [...new Set(since)])
  })

  // Node requires ES modules, too.
  it("gives every public module to import and to require, each class once, and no internal module", async () => {
    const loaded = await Promise.all([
      evaluate(consumer, "module", loadAll("import")),
      evaluate(consumer, "commonjs", loadAll("require"))
    ])
    assert.deepStrictEqual(loaded, [allLoaded, allLoaded])
  })

  it("declares what its own Effect has, in files that a public module needs", () => {
    const imported = declarations().flatMap(importsOf)
    assert.isAbove(imported.length, 100)
    assert.deepStrictEqual(imported.filter((specifier) => /^#|effect3|shim/.test(specifier)), [])
    const reached = new Set<string>()
    const visit = (file: string) => {
      if (reached.has(file)) return
      reached.add(file)
      for (const specifier of importsOf(file)) {
        if (!specifier.startsWith(".")) continue
        visit(path.resolve(path.dirname(file), specifier.replace(/\.(c?)js$/, ".d.$1ts")))
      }
    }
    for (const file of declarations()) if (!file.includes("/internal/")) visit(file)
    assert.sameMembers([...reached], [...declarations()])
  })

  // Node takes about a millisecond to find and read one, even a small one.
  it("is few files to load, and its errors load no driver", () => {
    for (const type of formats) {
      const extension = type === "module" ? "js" : "cjs"
      const dlock = loadedBy(path.join(installed, built, `Dlock.${extension}`))
      assert.include([...dlock.packages], "ioredis")
      assert.strictEqual(dlock.files.size, 3)
      const errors = loadedBy(path.join(installed, built, `DlockError.${extension}`))
      assert.isAtMost(errors.files.size, 2)
      assert.notInclude([...errors.packages], "ioredis")
      assert.include([...errors.packages], "effect/Schema")
    }
  })

  it("imports its peers and Node, and nothing else", () => {
    for (const file of filesIn(path.join(installed, built), /\.c?js$/)) {
      for (const specifier of importsOf(file)) {
        assert.match(specifier, /^(\.|node:|ioredis$|effect\/|@effect\/platform\/|effect-dlock|effect$)/, file)
      }
    }
  })

  it("leaves what is not used out of a bundle", async () => {
    const memory = /class ServerImpl/
    assert.match(await bundled(`export { layerMemory } from "effect-dlock/Dlock.js"`), memory)
    const core = await bundled(`export { layerRedis, withLock } from "effect-dlock/Dlock.js"`)
    assert.include(core, "evalsha")
    assert.notMatch(core, memory)
    const byNamespace = await bundled(`import { Dlock } from "effect-dlock/index.js"
      export const program = Dlock.once("k")`)
    assert.notMatch(byNamespace, /evalsha/)
  })

  // A change of this file is a change of the public API. `npx vitest run test/package/package.test.ts -u` writes it.
  it("declares what the report of its API says", async () => {
    await expect(apiOf(path.join(installed, built))).toMatchFileSnapshot(`api/effect${major}.md`)
  })
}

for (const edition of editions) describe(`the package for Effect ${edition.major}`, () => suite(edition))

describe("the package of the command line", () => {
  it("has no dependencies and no peers", () => {
    const { bin, dependencies, name, peerDependencies, version } = manifestOf("dist/cli")
    assert.deepStrictEqual({ bin, dependencies, name, peerDependencies, version }, {
      bin: { dlock: "bin/dlock.cjs" },
      dependencies: undefined,
      name: "effect-dlock-cli",
      peerDependencies: undefined,
      version: manifestOf("dist/effect4").version
    })
    assert.sameMembers(fs.readdirSync(path.join(root, "dist/cli")), ["LICENSE", "README.md", "bin", "package.json"])
  })

  it("has the file that the other packages have", () => {
    for (const folder of ["dist/effect4", "dist/effect3"]) {
      assert.strictEqual(read(folder, "bin/dlock.cjs"), read("dist/cli/bin/dlock.cjs"))
    }
    for (const name of ["effect", "ioredis"]) assert.include(read("dist/cli/bin/LICENSES.txt"), `\n${name}\n`)
  })
})

describe("the package in the root, which an installation from git packs", () => {
  it("exports and runs the files of the package for Effect 4", () => {
    const moved = (value: unknown) =>
      JSON.parse(JSON.stringify(value).replaceAll(/"(\.\/)?(needs-effect-4|bin)\//g, "\"$1dist/effect4/$2/"))
    const [git, released] = [manifestOf("."), manifestOf("dist/effect4")]
    assert.deepStrictEqual(git.exports, moved(released.exports))
    assert.deepStrictEqual(git.bin, moved(released.bin))
    assert.deepStrictEqual(git.peerDependencies, released.peerDependencies)
  })

  it("is not built by an installation of the development dependencies", async () => {
    const before = fs.statSync(path.join(root, "dist")).mtimeMs
    assert.strictEqual(await run(root, "env", `INIT_CWD=${path.resolve(root)}`, "node", "scripts/prepare.mjs"), "")
    assert.strictEqual(fs.statSync(path.join(root, "dist")).mtimeMs, before)
  })
})

it("a link to a file outside of the package leads to the repository, or is text while that has no address", () => {
  const text = "[One](guide.md#top), [two](../CONTRIBUTING.md#x), ![three](a.png) and [four](https://example.org)."
  const present = ["docs/guide.md"]
  assert.strictEqual(
    linked("docs/a.md", text, present, undefined),
    "[One](guide.md#top), two, three and [four](https://example.org)."
  )
  const url = "https://github.com/owner/name"
  assert.strictEqual(
    linked("docs/a.md", text, present, url),
    `[One](guide.md#top), [two](${url}/blob/HEAD/CONTRIBUTING.md#x), ![three](${url}/raw/HEAD/docs/a.png) and ` +
      "[four](https://example.org)."
  )
})
