/** Prepares the doc comments of a declaration file for the editors of users. */
import ts from "typescript"
import { sinceIn } from "./editions.mjs"

const commentOf = (node) => ts.getJSDocCommentsAndTags(node).find(ts.isJSDoc)

/** Adds the text of the second comment to the end of the first. */
const joined = (first, second) => first.replace(/\/$/, "") + second.replace(/^\/\*\*/, "")

/**
 * Copies the comment of a function to each of its overloads, because at a call an editor shows only the comment of the
 * overload. An overload keeps its own tags, such as `@deprecated`.
 */
const onOverloads = (text) => {
  const { statements } = ts.createSourceFile("module.d.ts", text, ts.ScriptTarget.Latest, true)
  const edits = statements.filter(ts.isVariableStatement).flatMap((statement) => {
    const shared = commentOf(statement)?.getText()
    const [{ type }] = statement.declarationList.declarations
    if (shared === undefined || type === undefined || !ts.isTypeLiteralNode(type)) return []
    return type.members.filter(ts.isCallSignatureDeclaration).map((overload) => {
      const own = commentOf(overload)
      const comment = own === undefined ? shared : joined(shared, own.getText())
      return { from: overload.pos, to: overload.getStart(), comment: `\n${comment}\n`.replaceAll("\n", "\n    ") }
    })
  })
  return edits.reduceRight((text, { comment, from, to }) => text.slice(0, from) + comment + text.slice(to), text)
}

/** `@function` is only for the site, which would otherwise list a constant with a declared type as a variable. */
export const forEditors = (edition, text) =>
  onOverloads(text.replaceAll(" * @function\n", "")).replace(/(?<=@since )\S+/g, (version) => sinceIn(edition, version))
