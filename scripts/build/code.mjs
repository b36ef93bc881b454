/**
 * The code of each public module, with what several of them share beside it. Few files, because to find and read sixty
 * of them is what an import took longest for.
 */
import { transform } from "esbuild"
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

export const typescript = {
  name: "typescript",
  transform: (code, fileName) => {
    const { outputText } = ts.transpileModule(code, {
      fileName,
      compilerOptions: {
        target: ts.ScriptTarget.ES2022,
        module: ts.ModuleKind.ESNext,
        verbatimModuleSyntax: true,
        useDefineForClassFields
      },
      transformers: { before: [shaken] }
    })
    return { code: outputText, map: null }
  }
}

const pure = "/*#__PURE__*/"

const isWord = (character) => /[\w$\u0080-\uffff]/.test(character)

/** Whether two tokens would mean something else without the space between them, as in `a in b`, `a - -b` and `1 .x`. */
const needSpace = (before, after) =>
  isWord(before) && isWord(after) || before === after || /\d/.test(before) && after === "."

/**
 * Removes comments and white space, which take time to download and to parse. Lines stay, so that a stack trace tells the
 * place. The minifiers at hand also remove the marks that bundlers need.
 */
const compacted = (code) => {
  const file = ts.createSourceFile("chunk.js", code, ts.ScriptTarget.Latest, false, ts.ScriptKind.JS)
  const tokens = []
  let last = "\n"
  let endsStatement = false
  const visit = (node) => {
    if (ts.isJSDoc(node) || node.pos === node.end) return
    const parts = node.getChildren(file)
    if (parts.length > 0) return parts.forEach(visit)
    const start = node.getStart(file)
    const between = code.slice(node.pos, start)
    // No stack trace points at a closing brace, so it needs no line, and no semicolon before it.
    if (node.kind === ts.SyntaxKind.CloseBraceToken) {
      if (endsStatement) tokens.pop()
    } else if (between.includes("\n")) tokens.push("\n")
    else if (between !== "" && needSpace(last, code[start])) tokens.push(" ")
    if (between.includes("__PURE__")) tokens.push(pure)
    tokens.push(code.slice(start, node.end))
    last = code[node.end - 1]
    endsStatement = node.kind === ts.SyntaxKind.SemicolonToken && !ts.isEmptyStatement(node.parent)
  }
  visit(file)
  return `${tokens.join("").trim()}\n`
}

/** Where a file is, for `createRequire`. Rollup's own expression for CommonJS requires another module. */
const ownPlace = {
  name: "own place",
  resolveImportMeta: (_, { format }) => format === "cjs" ? "__filename" : null
}

const isImportOrExport = (node) =>
  ts.isImportDeclaration(node) || ts.isExportDeclaration(node) || ts.isExportAssignment(node)

/**
 * Gives local variables short names. Functions at the top, classes, methods and fields keep theirs, so that a stack trace
 * names them. esbuild leaves the names at the top of a script alone, and a script has no imports and exports.
 */
const shortened = async (code, options = {}) => {
  const { statements } = ts.createSourceFile("chunk.js", code, ts.ScriptTarget.Latest, false, ts.ScriptKind.JS)
  const text = (isWanted) => statements.filter(isWanted).map((node) => code.slice(node.pos, node.end)).join("")
  const { code: body } = await transform(text((node) => !isImportOrExport(node)), {
    minifyIdentifiers: true,
    target: "es2022",
    charset: "utf8",
    ...options
  })
  // With the wrong Effect, an import of Effect must fail first. Node cannot require a file again that it has half loaded.
  const imports = (isOwn) =>
    text((node) => ts.isImportDeclaration(node) && node.moduleSpecifier.text.startsWith(".") === isOwn)
  return `${imports(false)}\n${imports(true)}\n${body}${
    text((node) => isImportOrExport(node) && !ts.isImportDeclaration(node))
  }`
}

/** V8 parses the arrow functions at the top of a module in full, but only skims other functions until they are called. */
const asFunction = ({ initializer: { body, modifiers, parameters }, name }, file) => {
  const head = `function ${name.text}(${parameters.map((parameter) => parameter.getText(file)).join(", ")})`
  return `\n${modifiers ? "async " : ""}${head} ${
    ts.isBlock(body) ? body.getText(file) : `{ return ${body.getText(file)} }`
  }`
}

/** Gives each variable at the top a statement of its own again: some bundlers only leave out whole statements. */
const separated = (code) => {
  const file = ts.createSourceFile("chunk.js", code, ts.ScriptTarget.Latest, false, ts.ScriptKind.JS)
  return file.statements.map((node) => {
    if (!ts.isVariableStatement(node)) return code.slice(node.pos, node.end)
    const { declarations } = node.declarationList
    const keyword = code.slice(node.pos, declarations[0].pos)
    return declarations.map((one) =>
      one.initializer !== undefined && ts.isArrowFunction(one.initializer)
        ? asFunction(one, file)
        : `${keyword}${code.slice(one.pos, one.end)};`
    ).join("")
  }).join("")
}

const compact = {
  name: "compact",
  renderChunk: async (code, _, { format }) => ({
    // No bundler looks for marks in CommonJS, so that can be smaller.
    code: format === "cjs"
      ? await shortened(code, { minifyWhitespace: true, minifySyntax: true, lineLimit: 200 })
      : compacted(separated(await shortened(code, { minifySyntax: true }))),
    map: null
  })
}

const inSrc = (id) => path.relative(path.join(root, "src"), id)

const isOfErrors = (id, getModuleInfo) =>
  inSrc(id) === "DlockError.ts" ||
  inSrc(id).startsWith("..") && getModuleInfo(id).importers.some((importer) => isOfErrors(importer, getModuleInfo))

/**
 * Nearly all is one file: whoever uses a part of the service needs the service. The errors are of use without it, say
 * in a browser, and HTTP is a lot to load. The shim goes where it is needed.
 */
const fileOf = (id, { getModuleInfo }) => {
  if (isOfErrors(id, getModuleInfo)) return "errors"
  return /^(HttpFanout\.ts|internal[/\\]http|\.\.)/.test(inSrc(id)) ? undefined : "dlock"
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
    plugins: [resolving(edition), typescript, ownPlace, compact],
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
      hoistTransitiveImports: false
    })
  }
  await bundle.close()
}
