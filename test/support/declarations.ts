/** Reads what a source file declares, for the checks of the documents. Comments, strings and mere uses do not count. */
import luaparse from "luaparse"
import ts from "typescript"

const parse = (source: string) => ts.createSourceFile("source.ts", source, ts.ScriptTarget.Latest, true)

const declarationKinds = [
  ts.isVariableDeclaration,
  ts.isFunctionDeclaration,
  ts.isClassDeclaration,
  ts.isInterfaceDeclaration,
  ts.isTypeAliasDeclaration,
  ts.isClassElement,
  ts.isTypeElement,
  (node: ts.Node) => ts.isPropertyAssignment(node) && ts.isFunctionLike(node.initializer)
]

const inTypeScript = (source: string): ReadonlyArray<string> => {
  const names: Array<string> = []
  const visit = (node: ts.Node): void => {
    if (ts.isIdentifier(node) && declarationKinds.some((is) => is(node.parent))) {
      if (ts.getNameOfDeclaration(node.parent as ts.Declaration) === node) names.push(node.text)
    }
    ts.forEachChild(node, visit)
  }
  visit(parse(source))
  return names
}

const inLua = (source: string): ReadonlyArray<string> => {
  const declared: Array<luaparse.Node | null> = []
  const { body } = luaparse.parse(source, {
    luaVersion: "5.1",
    onCreateNode: (node) => {
      if (node.type === "FunctionDeclaration") declared.push(node.identifier)
      if (node.type === "LocalStatement") declared.push(...node.variables)
    }
  })
  // An assignment at the top of a file defines a shared value.
  const shared = body.flatMap((statement) => statement.type === "AssignmentStatement" ? statement.variables : [])
  return [...declared, ...shared].flatMap((node) => node?.type === "Identifier" ? [node.name] : [])
}

/** The names of the functions, variables, types and members that a `.ts` or `.lua` file declares. */
export const declaredNames = (file: string, source: string): ReadonlyArray<string> =>
  file.endsWith(".lua") ? inLua(source) : inTypeScript(source)

const isExported = (statement: ts.Statement): boolean =>
  ts.canHaveModifiers(statement) &&
  ts.getModifiers(statement)?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword) === true

/** The exports of a public module. Further overloads and re-exports of other public modules are documented elsewhere. */
const ownExports = ({ statements }: ts.SourceFile): ReadonlyArray<ts.Node> =>
  statements.flatMap((statement, index): ReadonlyArray<ts.Node> => {
    if (ts.isExportDeclaration(statement)) {
      const { exportClause, moduleSpecifier } = statement
      if (/^"\.\/[A-Z]/.test(moduleSpecifier?.getText() ?? "")) return []
      return exportClause !== undefined && ts.isNamedExports(exportClause) ? exportClause.elements : [statement]
    }
    const previous = statements[index - 1]
    const isOverload = ts.isFunctionDeclaration(statement) && previous !== undefined &&
      ts.isFunctionDeclaration(previous) && previous.name?.text === statement.name?.text
    return isExported(statement) && !isOverload ? [statement] : []
  })

/** The first line of each export that lacks `@since` or `@category`, by which the site sorts the API. */
export const untaggedExports = (source: string): ReadonlyArray<string> =>
  ownExports(parse(source)).filter((node) => {
    const tags = ts.getJSDocTags(node).map(({ tagName }) => tagName.text)
    return !tags.includes("internal") && !(tags.includes("since") && tags.includes("category"))
  }).map((node) => node.getText().replace(/\n.*/s, ""))
