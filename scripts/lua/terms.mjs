/**
 * Terms are the arguments that a group of requests shares. As written, `readJoinTerms(at)` returns a table of them and
 * the position that follows them. Optimised, the table is only its position, and each field is a read of `ARGV`. The
 * generator knows no types, so it recognises such a variable by its name, `joinTerms`.
 */
import { scalars } from "./scalars.mjs"
import { beginsStatement, edited, fail, nameOf, nodesOf, targetsOf } from "./syntax.mjs"

const variableOf = ({ name }) => name[0].toLowerCase() + name.slice(1)

const heldBy = (classes, node) => classes.find((one) => one.isTerms && variableOf(one) === node?.name)

const readBy = (classes, { base, type }) =>
  type === "CallExpression" ? classes.find((one) => one.isTerms && `read${one.name}` === base.name) : undefined

export const isFieldOfTerms = (classes, { base, type }) =>
  type === "MemberExpression" && heldBy(classes, base) !== undefined

const fieldAt = (fields, at, index) => scalars[fields[index].type.names[0]].unpack(`ARGV[${at}+${index}]`)

/** The shared function that reads terms in a script without optimisations. */
export const readerOf = ({ fields, file, line, name }) => {
  const table = fields.map((field, i) => `${field.name}=${fieldAt(fields, "at", i)}`).join(",")
  const lua = `function read${name}(at) return {${table}}, at + ${fields.length} end`
  return { file, line, lua, names: [`read${name}`], isFunction: true, uses: [] }
}

/** The values of an assignment, or of a call of a shared function, each with the variable that receives it. */
const bindingsOf = (functions, { arguments: args, base, init, type, variables }) => {
  const [targets, values] = type === "CallExpression"
    ? [functions.get(base.name)?.node.parameters, args]
    : [variables, init]
  return targets && values ? values.map((value, i) => ({ target: targets[i], value })) : []
}

/** Refuses uses of terms in which a position would not behave like the table. */
export const refuseMisusedTerms = (classes, functions, { body, file }) => {
  const targets = new Set(targetsOf(body))
  for (const { node, statement } of nodesOf(body)) {
    const refuse = (reason) => fail(file, `line ${node.loc.start.line}: ${reason}`)
    if (isFieldOfTerms(classes, node) && (targets.has(node) || beginsStatement({ node, statement }))) {
      refuse("a field of terms can only be read")
    }
    for (const { target, value } of bindingsOf(functions, node)) {
      if (value.type === "NilLiteral" || readBy(classes, value)) continue
      if (heldBy(classes, target) !== heldBy(classes, value)) refuse("terms must keep their name, and not share it")
    }
    const terms = readBy(classes, node)
    if (terms === undefined) continue
    const last = statement && bindingsOf(functions, statement).at(-1)
    if (last?.value !== node || heldBy(classes, last.target) !== terms) {
      refuse(`read${terms.name} must end an assignment to ${variableOf(terms)}`)
    }
    // The argument is evaluated twice.
    if (node.arguments.length !== 1 || nodesOf(node.arguments).some((one) => one.node.type.includes("Call"))) {
      refuse(`read${terms.name} takes one argument, without a call`)
    }
  }
}

/** The edits that replace terms by their position. `edits` are those for the variables of the tree. */
export const termsEditsIn = (classes, { file, source }, tree, edits) => {
  const nodes = nodesOf(tree).map(({ node }) => node)
  const ofFields = nodes.filter((node) => isFieldOfTerms(classes, node)).map(({ base, identifier, range }) => {
    const { fields, name } = heldBy(classes, base)
    const index = fields.map(nameOf).indexOf(identifier.name)
    if (index === -1) fail(file, `${name} has no field ${identifier.name}`)
    return { range, text: `(${fieldAt(fields, edited(source, edits, base.range), index)})` }
  })
  const ofReaders = nodes.filter((node) => readBy(classes, node)).map((node) => {
    const at = edited(source, [...edits, ...ofFields], node.arguments[0].range)
    return { range: node.range, text: `${at}, (${at}) + ${readBy(classes, node).fields.length}` }
  })
  return [...ofFields, ...ofReaders]
}
