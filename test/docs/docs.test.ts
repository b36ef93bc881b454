/**
 * Checks the documents against the code: examples compile, links and names lead somewhere, and the documented ACL is
 * enough and no more.
 */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, PubSubLayer, RedisLayer } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Redis } from "ioredis"
import * as fs from "node:fs"
import { stripTypeScriptTypes } from "node:module"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import ts from "typescript"
import { declaredNames, untaggedExports } from "../support/declarations.js"
import { documentedRules, refusedBy, useEverything } from "../support/everything.js"
import { needsRedis7 } from "../support/needs.js"
import { redis } from "../support/redisServer.js"
import { countCommands } from "../support/redisSpy.js"

/** Texts by path from the root of the project, with forward slashes. */
type Texts = Readonly<Record<string, string>>

const root = fileURLToPath(new URL("../..", import.meta.url))

const filesIn = (folder: string, extension: string): ReadonlyArray<string> =>
  fs.readdirSync(path.join(root, folder), { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(extension))
    .map((file) => path.posix.join(folder, file.replaceAll("\\", "/")))

const read = (files: ReadonlyArray<string>): Texts =>
  Object.fromEntries(files.map((file) => [file, fs.readFileSync(path.join(root, file), "utf8")]))

const documents = read(["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", ...filesIn("docs", ".md")])
const sources = read([".ts", ".lua"].flatMap((extension) => filesIn("src", extension)))

const lineOf = (text: string, at: number): number => text.slice(0, at).split("\n").length

// --------------------------------------------------------------------------------------------------------- examples

interface Block {
  readonly file: string
  /** Whose names it speaks. */
  readonly effect: 3 | 4
  /** Of the first line of code. */
  readonly line: number
  readonly code: string
}

const blank = (text: string): string => text.replaceAll(/[^\n]/g, " ")

/** Files of `examples` are compiled with all other sources. */
const withoutFiles = (text: string): string => text.replaceAll(/^<!-- examples\/.*?^<!-- end -->$/gms, blank)

const tsBlocks = (file: string, text: string, firstLine = 1): ReadonlyArray<Block> =>
  [...text.matchAll(/^```ts( effect3)?\n(.*?)^```$/gms)].map(({ 1: effect3, 2: code = "", index }) => ({
    file,
    effect: effect3 === undefined ? 4 : 3,
    line: firstLine + lineOf(text, index),
    code
  }))

const docComments = (text: string) => [...text.matchAll(/^ *\/\*\*.*?\*\//gms)]

/** The examples of doc comments. One without a block of code is no example. */
const exampleBlocks = (file: string, text: string): ReadonlyArray<Block> =>
  docComments(text).filter(([comment]) => comment.includes("@example")).flatMap(({ 0: comment, index }) => {
    const line = lineOf(text, index)
    const blocks = tsBlocks(file, comment.replaceAll(/^ *\* ?/gm, ""), line)
    return blocks.length > 0 ? blocks : [{ file, effect: 4, line, code: "an @example without a block of ts" }]
  })

/** Where the examples for each Effect would be, and with which options they compile. */
const homes = {
  4: { folder: "test", config: "tsconfig.json" },
  3: { folder: "effect3", config: "effect3/tsconfig.json" }
}

const parseConfig = (effect: 3 | 4): ts.CompilerOptions => {
  const overrides = { noEmit: true, declaration: false, declarationMap: false }
  const config = ts.getParsedCommandLineOfConfigFile(path.join(root, homes[effect].config), overrides, {
    ...ts.sys,
    onUnRecoverableConfigFileDiagnostic: ({ messageText }) => assert.fail(JSON.stringify(messageText))
  })
  if (config === undefined) return assert.fail(`no ${homes[effect].config}`)
  // What tests have in place of them is not for examples.
  const { "@effect/vitest": _, vitest: __, ...paths } = config.options.paths ?? {}
  return { ...config.options, paths }
}

const parsed = new Map<string, ts.SourceFile | undefined>()

/** What the compiler has against the blocks: each is a module of its own, all for one Effect are in one program. */
const compile = (blocks: ReadonlyArray<Block>): ReadonlyArray<string> =>
  ([4, 3] as const).flatMap((effect) => compileFor(effect, blocks.filter((block) => block.effect === effect)))

const compileFor = (effect: 3 | 4, blocks: ReadonlyArray<Block>): ReadonlyArray<string> => {
  if (blocks.length === 0) return []
  const options = parseConfig(effect)
  const host = ts.createCompilerHost(options)
  const home = path.join(root, homes[effect].folder)
  const modules = new Map(blocks.map((block, i) => [path.posix.join(home, `docs-block-${i}.ts`), block]))
  const getSourceFile = host.getSourceFile
  host.getSourceFile = (name, version) => {
    const block = modules.get(name)
    // As many lines down as in its document, so that the compiler's lines are the document's.
    if (block !== undefined) return ts.createSourceFile(name, "\n".repeat(block.line - 1) + block.code, version)
    if (!parsed.has(name)) parsed.set(name, getSourceFile(name, version))
    return parsed.get(name)
  }
  const program = ts.createProgram([...modules.keys()], options, host)
  return [...modules].flatMap(([name, { file }]) => {
    const module = program.getSourceFile(name)
    return [...program.getSyntacticDiagnostics(module), ...program.getSemanticDiagnostics(module)].map((found) => {
      const line = (module?.getLineAndCharacterOfPosition(found.start ?? 0).line ?? 0) + 1
      return `${file}:${line} ${ts.flattenDiagnosticMessageText(found.messageText, "\n  ")}`
    })
  })
}

/**
 * Why `node` could not run a module that compiles. `verbatimModuleSyntax` in tsconfig.json already demands
 * `import type`.
 */
const needsCompiler = (code: string): ReadonlyArray<string> => {
  const hasDecorator = (node: ts.Node): boolean => ts.isDecorator(node) || (node.forEachChild(hasDecorator) ?? false)
  try {
    stripTypeScriptTypes(code)
  } catch (error) {
    return [String(error)]
  }
  return [
    ...hasDecorator(ts.createSourceFile("listing.ts", code, ts.ScriptTarget.Latest)) ? ["a decorator"] : [],
    ...ts.preProcessFile(code).importedFiles.map(({ fileName }) => fileName)
      .filter((name) => name.startsWith(".") && !name.endsWith(".ts"))
  ]
}

// ------------------------------------------------------------------------------------------------------------ links

const withoutCode = (text: string): string => text.replaceAll(/^```.*?^```$/gms, blank)

const slug = (heading: string): string =>
  heading.toLowerCase().replaceAll(/[^\p{L}\p{N}_ -]/gu, "").replaceAll(" ", "-")

const anchors = (text: string): ReadonlyArray<string> =>
  [...withoutCode(text).matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) => slug(heading))

/** Relative links to a file, or to a heading, that is not there. */
const brokenLinks = (texts: Texts): ReadonlyArray<string> =>
  Object.entries(texts).flatMap(([file, text]) =>
    [...withoutCode(text).matchAll(/\]\(([^)\s]+)\)/g)].flatMap(({ 1: link = "", index }) => {
      const [target = "", anchor] = link.split("#")
      if (/^\w+:/.test(target)) return []
      const found = target === "" ? file : path.posix.join(path.posix.dirname(file), target)
      const isThere = found in texts || fs.existsSync(path.join(root, found))
      const hasAnchor = anchor === undefined || anchors(texts[found] ?? "").includes(anchor)
      return isThere && hasAnchor ? [] : [`${file}:${lineOf(text, index)} ${link}`]
    })
  )

/** Whether the file has no folder, and a block of shell commands in the document uses it. */
const isReadersFile = (name: string, text: string): boolean =>
  !name.includes("/") && [...text.matchAll(/^```sh\n.*?^```$/gms)].some(([block]) => block.split(/\s/).includes(name))

/**
 * A place is `file.ts` (`name`, `name`), or a .lua file. The file must declare each name. Its path can be relative
 * to src/internal. A file of the reader's own is not a place.
 */
const missingPlaces = (file: string, text: string): ReadonlyArray<string> =>
  [...text.matchAll(/`([\w./-]+\.(?:ts|lua))`(?:\s+\(((?:`[^`]+`(?:,\s+)?)+)\))?/g)].flatMap(
    ({ 1: name = "", 2: words = "", index }) => {
      const at = `${file}:${lineOf(text, index)}`
      const found = [name, `src/${name}`, `src/internal/${name}`].find((one) => fs.existsSync(path.join(root, one)))
      if (found === undefined) return isReadersFile(name, text) ? [] : [`${at} ${name}`]
      const declared = declaredNames(found, fs.readFileSync(path.join(root, found), "utf8"))
      return [...words.matchAll(/`([^`]+)`/g)].map(([, word = ""]) => word)
        .filter((word) => !declared.includes(word))
        .map((word) => `${at} ${word} in ${found}`)
    }
  )

// ------------------------------------------------------------------------------------------------------------ rules

/** The rules of the protocol. `page` and `link` are relative to `docs/internals`. */
const definedRules = Object.entries(documents).flatMap(([file, text]) =>
  [...text.matchAll(/^#+ ((R\d+) .+)$/gm)].map(([, heading = "", rule = ""]) => {
    const page = path.posix.relative("docs/internals", file)
    return { rule, page, link: `${page}#${slug(heading)}` }
  })
)

/** A row of the index begins with a link to a page, and ends with links to its rules. */
const indexedRules = (text: string): typeof definedRules =>
  [...text.matchAll(/^\| \[.+?\]\((.+?)\) \|(.+)$/gm)].flatMap(([, page = "", cells = ""]) =>
    [...cells.matchAll(/\b(R\d+)(?:\]\((.+?)\))?/g)].map(([, rule = "", link = ""]) => ({ rule, page, link }))
  )

const citedRules = (texts: Texts) =>
  Object.entries(texts).flatMap(([file, text]) => [...text.matchAll(/\bR\d+\b/g)].map(([rule]) => ({ file, rule })))

// ------------------------------------------------------------------------------------------------------------ tests

describe("the documents", () => {
  const inDocuments = Object.entries(documents).flatMap(([file, text]) => tsBlocks(file, withoutFiles(text)))
  const inSources = Object.entries(sources).flatMap(([file, text]) => exampleBlocks(file, text))

  it("The examples compile", () => {
    assert.isAbove(inDocuments.length, 2)
    assert.isAbove(inDocuments.filter(({ effect }) => effect === 3).length, 2)
    assert.isAbove(inSources.length, 2)
    assert.deepStrictEqual(compile([...inDocuments, ...inSources]), [])
  }, 120_000)

  it("Node needs no compiler for any listing or example", () => {
    // The demo and the Next.js application, which have folders of their own, come with their tools.
    const names = fs.readdirSync(path.join(root, "examples")).filter((name) => name.endsWith(".ts"))
    const files = Object.entries(read(names.map((name) => `examples/${name}`)))
      .map(([file, code]) => ({ file, line: 1, code }))
    assert.isAbove(files.length, 20)
    const faults = [...inDocuments, ...inSources, ...files]
      .flatMap(({ code, file, line }) => needsCompiler(code).map((fault) => `${file}:${line} ${fault}`))
    assert.deepStrictEqual(faults, [])
  })

  it.each([
    "enum State { Held }",
    "class Shop { constructor(readonly name: string) {} }",
    "class Shop { @Get() list() {} }",
    `import { charge } from "./shop.js"`
  ])("That check refuses `%s`", (code) => assert.lengthOf(needsCompiler(code), 1))

  it("All links lead to a file or a heading, also those in doc comments", () => {
    const comments = Object.entries(sources).map(([file, text]) => [file, text.replaceAll(/^(?! *\/?\*).*/gm, "")])
    const readmes = read(["bench/README.md", "bench/RESULTS.md", "scripts/README.md", "test/README.md"])
    assert.deepStrictEqual(brokenLinks({ ...documents, ...readmes, ...Object.fromEntries(comments) }), [])
  })

  it("All files and functions that the documents name exist", () => {
    assert.deepStrictEqual(Object.entries(documents).flatMap(([file, text]) => missingPlaces(file, text)), [])
  })

  it("Every public export has @since and @category", () => {
    const modules = Object.entries(sources).filter(([file]) => /^src\/\w+\.ts$/.test(file))
    assert.isAbove(modules.length, 10)
    assert.deepStrictEqual(modules.flatMap(([file, text]) => untaggedExports(text).map((one) => `${file} ${one}`)), [])
  })

  it("No @since is above the version of the package", () => {
    const { version } = JSON.parse(fs.readFileSync(new URL("../../package.json", import.meta.url), "utf8"))
    const since = [...Object.values(sources).join("\n").matchAll(/@since (\S+)/g)].map(([, one = ""]) => one)
    assert.isNotEmpty(since)
    assert.deepStrictEqual(since.filter((one) => one.localeCompare(version, "en", { numeric: true }) > 0), [])
  })

  it("The log lines that the documents quote are in the sources", () => {
    const tables = documents["docs/on-call.md"]?.match(/^\| line \|.*\n(?:\|.*\n)+/gm) ?? []
    const quoted = [...tables.join("").matchAll(/^\| (`.*?`) \|/gm)].flatMap(([, cell = ""]) =>
      [...cell.matchAll(/`([^`]+)`/g)].map(([, line = ""]) => line)
    )
    const code = Object.values(sources).join("\n")
    assert.isAbove(quoted.length, 8)
    // An ellipsis in the document stands for a `${…}` in the source.
    const blanked = code.replaceAll(/"?\$\{[^}]*\}"?/g, "…")
    assert.deepStrictEqual(quoted.filter((line) => !blanked.includes(line)), [])
  })
})

describe("the rules of the protocol", () => {
  const numbers = definedRules.map(({ rule }) => rule)

  it("Every rule is defined exactly once", () => {
    assert.isAbove(numbers.length, 60)
    assert.deepStrictEqual(numbers.filter((rule, at) => numbers.indexOf(rule) !== at), [])
  })

  it("The index lists every rule under its page, and links to its heading", () => {
    assert.sameDeepMembers(indexedRules(documents["docs/internals/protocol.md"] ?? ""), definedRules)
  })

  it("Every rule that the sources or the documents cite exists", () => {
    const cited = citedRules({ ...sources, ...read(filesIn("cli", ".ts")), ...documents })
    assert.isAbove(cited.length, numbers.length)
    assert.deepStrictEqual(cited.filter(({ rule }) => !numbers.includes(rule)), [])
  })
})

// -------------------------------------------------------------------------------------------------------------- ACL

const client = (url: string) =>
  Effect.acquireRelease(Effect.sync(() => new Redis(url)), (client) => Effect.sync(() => client.disconnect()))

describe("the ACL of docs/operations.md", () => {
  it.live("The documented permissions are sufficient, and all of them are needed", (context) =>
    Effect.gen(function*() {
      needsRedis7(context, "statistics of subcommands")
      const rules = yield* documentedRules
      const { port, url } = yield* redis
      const admin = yield* client(url)
      yield* Effect.promise(() => admin.call("ACL", "SETUSER", "app", ...rules))
      // Pins need further commands.
      yield* Effect.promise(() => admin.call("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "volatile-lru"))

      yield* Effect.promise(() => admin.hset("dlock:flight:{taken}:state", "name", "foreign"))
      const refusesForeignHash = Effect.map(
        Effect.flip(Dlock.fanout("taken", Effect.void)),
        ({ message }) => assert.include(message, "another program")
      )

      const limited = `redis://app:secret@127.0.0.1:${port}`
      const { counts } = yield* Effect.promise(() =>
        countCommands(
          admin,
          Effect.scoped(Effect.gen(function*() {
            const clients = Layer.merge(
              RedisLayer.layerClient(yield* client(limited)),
              PubSubLayer.layerClient(yield* client(limited))
            )
            yield* Effect.andThen(useEverything, refusesForeignHash).pipe(
              Effect.provide(Dlock.layer),
              Effect.provide(clients)
            )
          }))
        )
      )
      assert.deepStrictEqual(yield* Effect.promise(() => refusedBy(admin)), [])
      // Saying hello needs no right, and what clients tell about themselves may be refused.
      const unasked = ["auth", "hello", "client", "client|setinfo"]
      const used = Object.keys(counts).filter((command) => !unasked.includes(command))
      const allowed = rules.flatMap((rule) => /^\+(.+)/.exec(rule)?.[1] ?? [])
      assert.sameMembers(used, allowed)
    }), 30_000)
})
