/** Prepares the doc comments of a declaration file for the editors of users. */
import ts from "typescript"
import { sinceIn } from "./editions.mjs"

const commentOf = (node) => ts.getJSDocCommentsAndTags(node).find(ts.isJSDoc)

/**
 * Copies the comment of a function to each of its overloads, because at a call an editor shows only the comment of the
 * overload.
 */
const onOverloads = (text) => {
  const { statements } = ts.createSourceFile("module.d.ts", text, ts.ScriptTarget.Latest, true)
  const edits = statements.filter(ts.isVariableStatement).flatMap((statement) => {
    const shared = commentOf(statement)?.getText()
    const [{ type }] = statement.declarationList.declarations
    if (shared === undefined || type === undefined || !ts.isTypeLiteralNode(type)) return []
    const comment = `\n${shared}\n`.replaceAll("\n", "\n    ")
    return type.members.filter(ts.isCallSignatureDeclaration).map((one) => ({
      from: one.pos,
      to: one.getStart(),
      comment
    }))
  })
  return edits.reduceRight((text, { comment, from, to }) => text.slice(0, from) + comment + text.slice(to), text)
}

/** `@function` is only for the site, which would otherwise list a constant with a declared type as a variable. */
export const forEditors = (edition, text) =>
  onOverloads(text.replaceAll(" * @function\n", "")).replace(/(?<=@since )\S+/g, (version) => sinceIn(edition, version))
