/**
 * Rewrites the sources so that a script creates few functions and tables. Redis keeps nothing of a script from one call
 * to the next, so each call creates them again, and three or four cost as much as a command.
 *
 * - A constant is replaced by its value.
 * - A call of a function that only returns an operation, such as a comparison, is replaced by that operation.
 * - Terms are only the position of their first argument, and each of their fields is replaced by its argument.
 * - The blocks of a statement below `---@rare` define the functions that they need, each time they run.
 *
 * None of this may change what a script does. A call stays unless inlining it is plainly safe, and sources that the
 * other rewrites would get wrong are refused. Each command keeps its file and line, which errors name.
 */
import { beginsStatement, edited, fail, nameOf, nodesOf, originOf, targetsOf, variablesOf } from "./syntax.mjs"
import { isFieldOfTerms, refuseMisusedTerms, termsEditsIn } from "./terms.mjs"

const isConstant = ({ type, variables }) => type === "AssignmentStatement" && /^[A-Z_]+$/.test(variables[0].name)

/** The shared constants, each with the source text of its number or string. */
const constantsOf = (files) => {
  const constants = new Map()
  for (const { body, file } of files) {
    for (const { init: [{ raw }], variables: [{ name }, ...others] } of body.filter(isConstant)) {
      if (raw === undefined || others.length > 0) fail(file, `${name} must be one number or string, on its own line`)
      if (constants.has(name)) fail(file, `another file defines ${name} too`)
      constants.set(name, `(${raw})`)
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

const globalsOf = (tree) => variablesOf(tree).filter(({ isLocal }) => !isLocal).map(nameOf)

/** The bodies of all functions in a tree. */
const bodiesIn = (tree) => nodesOf(tree).flatMap(({ node }) => node.type === "FunctionDeclaration" ? node.body : [])

/**
 * What is moved into another function must mean the same there, so no local may have the name of a global that the
 * sources or the generated code use. Leaving a call would not help, because its function is defined next to it.
 */
const refuseHiding = (files) => {
  const shared = new Set(["ARGV", "KEYS", "cjson", "ipairs", ...files.flatMap(({ body }) => globalsOf(body))])
  for (const { body, file } of files) {
    const hiding = variablesOf(body).find(({ isLocal, name }) => isLocal && shared.has(name))
    if (hiding !== undefined) {
      fail(file, `the local ${hiding.name} in line ${hiding.loc.start.line} hides a shared name`)
    }
  }
}

/** Constants and functions are copied to where they are used, so an assignment would miss the other copies. */
const refuseAssigning = ({ body, file }, isCopied) => {
  const target = targetsOf(bodiesIn(body)).find(({ name }) => isCopied(name))
  if (target) fail(file, `line ${target.loc.start.line} assigns to ${target.name}, which must not change`)
}

/** Indentation and line breaks are removed without regard to strings. */
const refuseLongStrings = ({ body, file }) => {
  const found = nodesOf(body).find(({ node }) => node.type === "StringLiteral" && node.raw.includes("\n"))
  if (found) fail(file, `the string in line ${found.node.loc.start.line} has a line break: write \\n`)
}

const blocksIn = (node) =>
  nodesOf(node).filter(({ node: { body }, statement }) => body !== undefined && statement === undefined)
    .map(({ node }) => node.body)

const rareBlocksOf = ({ body, source }) =>
  nodesOf(body).map(({ node }) => node)
    .filter(({ range, type }) => type.endsWith("Statement") && /---@rare\n *$/.test(source.slice(0, range[0])))
    .flatMap(blocksIn).filter((block) => block.length > 0)

/**
 * The operation that a function returns, if it can replace a call. Such an expression has exactly one value, unlike a
 * call. It must have no command, no variables of its own, and no recursion.
 */
const operationOf = ({ body: [first], identifier, parameters }) => {
  if (first?.type !== "ReturnStatement" || first.arguments.length !== 1) return undefined
  const [operation] = first.arguments
  const mustStay = nodesOf([parameters, operation]).some(({ node: { name, type } }) =>
    ["call", "pcall", identifier.name].includes(name) || ["FunctionDeclaration", "VarargLiteral"].includes(type)
  )
  return /^(Binary|Logical|Unary)Expression$/.test(operation.type) && !mustStay ? operation : undefined
}

/** The names of the variables that a call could change: shared values, and locals that a closure assigns. */
const changingOf = (files) => {
  const bodies = files.flatMap(({ body }) => bodiesIn(body))
  return new Set([...targetsOf(bodies).filter(({ isLocal }) => !isLocal), ...targetsOf(bodiesIn(bodies))].map(nameOf))
}

const isLiteral = ({ type }) => /^(String|Numeric|Boolean|Nil)Literal$/.test(type)

const inOneLine = (lua) => lua.replaceAll(/\s*\n\s*/g, " ")

const lineBreaksIn = (lua) => lua.replaceAll(/[^\n]/g, "")

const contains = (block, { range }) => block[0].range[0] <= range[0] && range[1] <= block.at(-1).range[1]

const withoutComments = ({ comments }) => comments.map(({ range }) => ({ range, text: "" }))

/** Stands in for the inliner where the scripts must run as they are written. */
export const noInliner = { editsOf: withoutComments, isInlined: () => false, usesOf: globalsOf }

/** `editsOf` returns the edits for a file, and `usesOf` the shared names that a part of its tree needs after them. */
export const makeInliner = (files, classes) => {
  refuseHiding(files)
  const [constants, functions] = [constantsOf(files), functionsOf(files)]
  const rareBlocks = new Set(files.flatMap(rareBlocksOf))
  const changing = changingOf(files)
  for (const file of files) {
    refuseAssigning(file, (name) => constants.has(name) || functions.has(name))
    refuseLongStrings(file)
    refuseMisusedTerms(classes, functions, file)
  }

  /**
   * Whether it makes no difference when and how often an argument is evaluated. That is not so for the field of a
   * table, which the operation could change.
   */
  const isPlain = (node) =>
    isLiteral(node) || isFieldOfTerms(classes, node) && isPlain(node.base) ||
    node.type === "Identifier" && !changing.has(node.name)

  const inlinedCalls = new Set(
    nodesOf(files.map(({ body }) => ({ body }))).filter((found) => {
      const { node } = found
      const callee = node.type === "CallExpression" && !beginsStatement(found) && functions.get(node.base.name)
      return callee && operationOf(callee.node) !== undefined && node.arguments.every(isPlain) &&
        node.arguments.length === callee.node.parameters.length
    }).map(({ node }) => node)
  )

  const inlinedCallsIn = (tree) => nodesOf(tree).map(({ node }) => node).filter((node) => inlinedCalls.has(node))

  const rareBlocksIn = (tree) => nodesOf(tree).map(({ node }) => node.body).filter((body) => rareBlocks.has(body))

  const usesBelow = (name) => usesOf(functions.get(name).node.body).filter((used) => used !== name)

  const valuesBelow = (name) => functions.has(name) ? usesBelow(name).flatMap(valuesBelow) : [name]

  const usesOf = (tree) => {
    const [inlined, rare] = [new Set(inlinedCallsIn(tree).map(({ base }) => base)), rareBlocksIn(tree)]
    const names = variablesOf(tree).filter(({ isLocal }) => !isLocal).flatMap((variable) => {
      if (rare.some((block) => contains(block, variable))) return valuesBelow(variable.name)
      return inlined.has(variable) ? usesOf(operationOf(functions.get(variable.name).node)) : [variable.name]
    })
    return [...new Set(names)]
  }

  /** The functions among these names, each after those that it uses. */
  const functionsFor = (names) => [
    ...new Set(names.filter((name) => functions.has(name)).flatMap((name) => [...functionsFor(usesBelow(name)), name]))
  ]

  /** `given` has the texts of the arguments, by the names of the parameters. */
  const editsIn = (parsed, tree, given = new Map()) => {
    const { source } = parsed
    const named = variablesOf(tree).flatMap(({ isLocal, name, range }) => {
      const text = (isLocal ? given : constants).get(name)
      return text === undefined ? [] : [{ range, text }]
    })
    const replaced = [...named, ...termsEditsIn(classes, parsed, tree, named)]
    const inlined = inlinedCallsIn(tree).map(({ arguments: values, base, range }) => {
      const { file, node } = functions.get(base.name)
      const texts = node.parameters.map(({ name }, i) => {
        const text = edited(source, replaced, values[i].range)
        return [name, isLiteral(values[i]) ? `(${text})` : text]
      })
      const operation = inOneLine(textOf(file, operationOf(node), new Map(texts)))
      return { range, text: `(${operation})${lineBreaksIn(source.slice(...range))}` }
    })
    const defined = rareBlocksIn(tree).map((block) => ({
      range: [block[0].range[0], block[0].range[0]],
      text: functionsFor(usesOf(block)).map((name) => functions.get(name))
        .map(({ file, node }) => `${originOf(file.file, node)}local ${textOf(file, node)}`).join("") +
        originOf(parsed.file, block[0])
    }))
    return [...withoutComments(parsed), ...replaced, ...inlined, ...defined]
  }

  const textOf = (file, node, given) => edited(file.source, editsIn(file, node, given), node.range)

  return {
    editsOf: (file) => editsIn(file, file.body),
    isInlined: isConstant,
    isRare: (block) => rareBlocks.has(block),
    usesOf
  }
}
