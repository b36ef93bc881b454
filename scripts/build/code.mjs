/**
 * The code of each public module, with what several of them share beside it. Few files, because to find and read sixty
 * of them is what an import took longest for.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { rollup } from "rollup"
import ts from "typescript"
import { folderOf, root } from "./editions.mjs"

/** `a(…)` of `a(…)(…)` and of `a(…).pipe(…)`: one mark before it is for all of it. */
const isCallee = (node) =>
  ts.isPropertyAccessExpression(node.parent) || ts.isCallExpression(node.parent) && node.parent.expression === node

const runsLater = (node) =>
  ts.isFunctionLike(node) ||
  ts.isPropertyDeclaration(node) && !node.modifiers?.some(({ kind }) => kind === ts.SyntaxKind.StaticKeyword)

/**
 * Calls at the top of a module are marked: no module has a side effect, so a bundler may drop what it does not need.
 */
const shaken = (context) => (file) => {
  if (file.statements.some(ts.isExpressionStatement)) throw new Error(`${file.fileName} does something when imported`)
  const visit = (node) => {
    if (runsLater(node)) return node
    const visited = ts.visitEachChild(node, visit, context)
    return (ts.isCallExpression(visited) || ts.isNewExpression(visited)) && !isCallee(node)
      ? ts.addSyntheticLeadingComment(visited, ts.SyntaxKind.MultiLineCommentTrivia, "#__PURE__")
      : visited
  }
  return ts.visitEachChild(file, visit, context)
}

const resolving = ({ named, own }) => ({
  name: "edition",
  resolveId: (id, importer) => {
    if (importer === undefined) return undefined
    if (!id.startsWith(".")) return own(id) ?? { id: named(id), external: true }
    // What re-exports whole modules stays that, or bundlers could not look into them.
    if (path.basename(importer) === "index.ts") return { id, external: true }
    return path.join(path.dirname(importer), id.replace(/\.js$/, ".ts"))
  }
})

/** The tests compile classes by this setting, and must run the same code as the package. */
const { useDefineForClassFields } = ts.readConfigFile(path.join(root, "tsconfig.json"), ts.sys.readFile).config
  .compilerOptions

const compilerOptions = {
  target: ts.ScriptTarget.ES2025,
  module: ts.ModuleKind.ESNext,
  verbatimModuleSyntax: true,
  useDefineForClassFields
}

/** By file, because both editions and the command line have most of their sources in common. */
const transpiled = new Map()

export const typescript = {
  name: "typescript",
  transform: (source, fileName) => {
    const code = transpiled.get(fileName) ??
      ts.transpileModule(source, { fileName, compilerOptions, transformers: { before: [shaken] } }).outputText
    transpiled.set(fileName, code)
    return { code, map: null }
  }
}

const commonJs = {
  name: "CommonJS",
  // For `createRequire`. Rollup's own expression requires another module.
  resolveImportMeta: (_, { format }) => format === "cjs" ? "__filename" : null,
  // Jest refuses `import()`. Rollup would move `require` into a callback, where bundlers miss the `try` around it.
  renderDynamicImport: ({ format }) => format === "cjs" ? { left: "require(", right: ")" } : null
}

/** With the wrong Effect, an import of Effect must fail first. Node cannot require a file again that it has half loaded. */
const peersFirst = {
  name: "peers first",
  renderChunk: (code) => {
    const { statements } = ts.createSourceFile("chunk.js", code, ts.ScriptTarget.Latest, false, ts.ScriptKind.JS)
    const isPeer = (node) => ts.isImportDeclaration(node) && !node.moduleSpecifier.text.startsWith(".")
    const sorted = [...statements.filter(isPeer), ...statements.filter((node) => !isPeer(node))]
    const lines = sorted.map(({ end, pos }) => code.slice(pos, end).replace(/^\n/, ""))
    return { code: `${lines.join("\n")}\n`, map: null }
  }
}

const inSrc = (id) => path.relative(path.join(root, "src"), id)

const filesOfErrors = [
  "DlockError.ts",
  ...["evidence", "listed", "lossMessage"].map((name) => `internal/util/${name}.ts`)
]
  .map(path.normalize)

const isOfErrors = (file) => filesOfErrors.includes(file)
const isOfService = (file) => !/^(HttpFanout\.ts|internal[/\\]http)/.test(file)

/** Whether the module is such a source, or a part of the shim that one of them imports. */
const belongs = (isSuch, id, getModuleInfo) =>
  inSrc(id).startsWith("..")
    ? getModuleInfo(id).importers.some((importer) => belongs(isSuch, importer, getModuleInfo))
    : isSuch(inSrc(id))

/**
 * Nearly all is one file: whoever uses a part of the service needs the service. The errors are of use without it, say
 * in a browser, and HTTP is a lot to load. The shim goes where it is needed.
 */
const fileOf = (id, { getModuleInfo }) => {
  if (belongs(isOfErrors, id, getModuleInfo)) return "errors"
  return belongs(isOfService, id, getModuleInfo) ? "dlock" : undefined
}

/** CommonJS can say it in words before it fails. What is required here is loaded in any case. */
const guard = `try {
  require("effect/Either");
} catch (cause) {
  throw new Error("effect-dlock 3 is for Effect 3: install effect@3, or effect-dlock@4 for Effect 4", { cause });
}`

const needsEffect = ({ imports }) => imports.some((id) => /^@?effect\//.test(id))

const extensions = { es: "js", cjs: "cjs" }

export const writeCode = async (edition) => {
  const modules = fs.readdirSync(path.join(root, "src")).filter((file) => file.endsWith(".ts"))
  const bundle = await rollup({
    input: Object.fromEntries(modules.map((file) => [path.parse(file).name, path.join(root, "src", file)])),
    plugins: [resolving(edition), typescript, commonJs, peersFirst],
    treeshake: { moduleSideEffects: false }
  })
  for (const format of edition.formats) {
    const extension = extensions[format]
    await bundle.write({
      dir: path.join(folderOf(edition), edition.out),
      format,
      paths: (id) => id.startsWith(".") ? id.replace(/js$/, extension) : id,
      entryFileNames: `[name].${extension}`,
      manualChunks: fileOf,
      intro: (chunk) => format === "cjs" && needsEffect(chunk) ? guard : "",
      chunkFileNames: `internal/shared/[name].${extension}`,
      // Peers have ES modules, or mark their CommonJS as made of one.
      interop: "esModule",
      generatedCode: "es2015",
      // No export of a peer changes. Otherwise a shim reads each of Effect's through a getter, which slows every lock.
      externalLiveBindings: false,
      hoistTransitiveImports: false
    })
  }
  await bundle.close()
}
