/**
 * Rewrites the sources so that a script creates few functions and tables. Redis keeps nothing of a script from one call
 * to the next, so each call creates them again, and three or four cost as much as a command.
 *
 * - A constant is replaced by its value.
 * - A call of a function that only returns an operation, such as a comparison, is replaced by that operation.
 * - Terms are only the position of their first argument, and each of their fields is replaced by its argument.
 * - The blocks of a statement below `---@rare` define the functions that they need, each time they run.
 *
 * Each command keeps its file and line, which errors name.
 */
import { scalars } from "./scalars.mjs"
import { edited, fail, nodesOf, originOf, variablesOf } from "./syntax.mjs"

export const isConstant = ({ type, variables }) => type === "AssignmentStatement" && /^[A-Z_]+$/.test(variables[0].name)

/** The shared constants, each with the source text of its number or string. */
const constantsOf = (files) => {
  const constants = new Map()
  for (const { body, file } of files) {
    for (const { init: [{ raw }], variables: [{ name }, ...others] } of body.filter(isConstant)) {
      if (raw === undefined || others.length > 0) fail(file, `${name} must be one number or string, on its own line`)
      if (constants.has(name)) fail(file, `another file defines ${name} too`)
      constants.set(name, raw)
    }
  }
  return constants
}

const functionsOf = (files) =>
  new Map(
    files.flatMap((file) =>
      file.body.filter(({ type }) => type === "FunctionDeclaration").map((
        node
      ) => [node.identifier.name, { file, node }])
    )
  )

/** What is moved into another function must mean the same there. */
const refuseHiding = (files) => {
  const statements = files.flatMap(({ body }) => body)
  const shared = new Set(statements.flatMap(({ identifier, variables }) => variables ?? identifier ?? []).map(nameOf))
  for (const { body, file } of files) {
    const hiding = variablesOf(body).find(({ isLocal, name }) => isLocal && shared.has(name))
    if (hiding !== undefined) {
      fail(file, `the local ${hiding.name} in line ${hiding.loc.start.line} hides a shared name`)
    }
  }
}

const nameOf = ({ name }) => name

const blocksIn = (node) =>
  nodesOf(node).filter(({ node: { body }, statement }) => body !== undefined && statement === undefined)
    .map(({ node }) => node.body)

const rareBlocksOf = ({ body, source }) =>
  nodesOf(body).map(({ node }) => node)
    .filter(({ range, type }) => type.endsWith("Statement") && /---@rare\n *$/.test(source.slice(0, range[0])))
    .flatMap(blocksIn)

const isCommand = ({ node }) => node.type === "Identifier" && /^p?call$/.test(node.name)

/** Such an expression has exactly one value, unlike a call. */
const operationOf = ({ body: [first] }) =>
  first?.type === "ReturnStatement" && first.arguments.length === 1 &&
    /^(Binary|Logical|Unary)Expression$/.test(first.arguments[0].type) && !nodesOf(first).some(isCommand)
    ? first.arguments[0]
    : undefined

/** The shared values that a function changes. */
const changingOf = (functions) =>
  new Set(
    [...functions.values()].flatMap(({ node }) => nodesOf(node.body))
      .flatMap(({ node }) => node.type === "AssignmentStatement" ? node.variables : [])
      .filter(({ isLocal }) => isLocal === false).map(nameOf)
  )

const inOneLine = (lua) => lua.replaceAll(/\s*\n\s*/g, " ")

const lineBreaksIn = (lua) => lua.replaceAll(/[^\n]/g, "")

const contains = (block, { range }) => block[0].range[0] <= range[0] && range[1] <= block.at(-1).range[1]

/**
 * The edits for terms. `readJoinTerms(at)` gives the terms, and the position that follows them. A variable that holds
 * them must be named `joinTerms`.
 */
const termsEditsIn = (classes, { file, source }, tree, given, edits) =>
  nodesOf(tree).flatMap(({ node: { arguments: values, base, identifier, range, type } }) => {
    const name = given.get(base?.name) ?? base?.name
    if (type === "CallExpression") {
      const terms = classes.find((one) => one.isTerms && `read${one.name}` === name)
      const at = terms && edited(source, edits, values[0].range)
      return terms ? [{ range, text: `${at}, ${at} + ${terms.fields.length}` }] : []
    }
    const terms = classes.find((one) => one.isTerms && one.name[0].toLowerCase() + one.name.slice(1) === name)
    if (type !== "MemberExpression" || terms === undefined) return []
    const index = terms.fields.map(nameOf).indexOf(identifier.name)
    if (index === -1) fail(file, `${terms.name} has no field ${identifier.name}`)
    return [{ range, text: `(${scalars[terms.fields[index].type.names[0]].unpack(`ARGV[${name}+${index}]`)})` }]
  })

/** `editsOf` returns the edits for a file, and `usesOf` the shared names that a part of its tree needs after them. */
export const makeInliner = (files, classes) => {
  refuseHiding(files)
  const [constants, functions] = [constantsOf(files), functionsOf(files)]
  const rareBlocks = new Set(files.flatMap(rareBlocksOf))

  const changing = changingOf(functions)

  /** Whether it makes no difference when and how often an argument is evaluated. */
  const isPlain = (node) =>
    node.type === "MemberExpression"
      ? isPlain(node.base)
      : node.type.endsWith("Literal") || node.type === "Identifier" && !changing.has(node.name)

  const inlinedCallsIn = (tree) =>
    nodesOf(tree).filter(({ node, statement }) => {
      const callee = node.type === "CallExpression" && node !== statement?.expression && functions.get(node.base.name)
      return callee && operationOf(callee.node) !== undefined && node.arguments.every(isPlain) &&
        node.arguments.length === callee.node.parameters.length
    }).map(({ node }) => node)

  const rareBlocksIn = (tree) => nodesOf(tree).map(({ node }) => node.body).filter((body) => rareBlocks.has(body))

  const valuesBelow = (name) =>
    functions.has(name) ? usesOf(functions.get(name).node.body).flatMap(valuesBelow) : [name]

  const usesOf = (tree) => {
    const [inlined, rare] = [new Set(inlinedCallsIn(tree).map(({ base }) => base)), rareBlocksIn(tree)]
    const names = variablesOf(tree).filter(({ isLocal }) => !isLocal).flatMap((variable) => {
      if (rare.some((block) => contains(block, variable))) return valuesBelow(variable.name)
      return inlined.has(variable) ? usesOf(operationOf(functions.get(variable.name).node)) : [variable.name]
    })
    return [...new Set(names)]
  }

  /** The functions that a block needs, each after those that it uses. */
  const functionsFor = (block) => [
    ...new Set(
      usesOf(block).filter((name) => functions.has(name))
        .flatMap((name) => [...functionsFor(functions.get(name).node.body), name])
    )
  ]

  /** `given` has the texts of the arguments, by the names of the parameters. */
  const editsIn = (parsed, tree, given = new Map()) => {
    const { comments, source } = parsed
    const named = variablesOf(tree).flatMap(({ isLocal, name, range }) => {
      const text = (isLocal ? given : constants).get(name)
      return text === undefined ? [] : [{ range, text }]
    })
    const replaced = [...named, ...termsEditsIn(classes, parsed, tree, given, named)]
    const inlined = inlinedCallsIn(tree).map(({ arguments: values, base, range }) => {
      const { file, node } = functions.get(base.name)
      const texts = node.parameters.map(({ name }, i) => [name, edited(source, replaced, values[i].range)])
      const operation = inOneLine(textOf(file, operationOf(node), new Map(texts)))
      return { range, text: `(${operation})${lineBreaksIn(source.slice(...range))}` }
    })
    const defined = rareBlocksIn(tree).map((block) => ({
      range: [block[0].range[0], block[0].range[0]],
      text: functionsFor(block).map((name) => functions.get(name))
        .map(({ file, node }) => `${originOf(file.file, node)}local ${textOf(file, node)}`).join("") +
        originOf(parsed.file, block[0])
    }))
    return [...comments.map(({ range }) => ({ range, text: "" })), ...replaced, ...inlined, ...defined]
  }

  const textOf = (file, node, given) => edited(file.source, editsIn(file, node, given), node.range)

  return { editsOf: (file) => editsIn(file, file.body), isRare: (block) => rareBlocks.has(block), usesOf }
}
