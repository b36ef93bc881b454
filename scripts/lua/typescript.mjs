/** Generates TypeScript from the output of contract.mjs: types, decoders, the shared parts and the scripts. */
import { createHash } from "node:crypto"
import { scalars } from "./scalars.mjs"
import { piecesOf } from "./syntax.mjs"

/** The text that Redis gets, as `wrap` in src/internal/redis/connection/tags.ts makes it. */
const asSent = (lua) => `return{table.remove(ARGV),(function()${lua}\nend)()}`

const docOf = (words, indent = "") => words === "" ? "" : `${indent}/** ${words} */\n`

const capitalized = (name) => name.charAt(0).toUpperCase() + name.slice(1)

/** Quotes Lua source as a template string. */
const quoted = (lua) => `\`${lua.replace(/[\\`]|\$\{/g, "\\$&")}\``

const partOf = ({ file, line, lua }) => `["${file.replace(".lua", "")}", ${line}, ${quoted(lua)}]`

export const typescriptOf = ({ classes, scripts }) => {
  /** The text of each piece is written once, however many scripts have it. */
  const constants = new Map()
  const constantOf = (piece) => {
    const text = partOf(piece)
    if (!constants.has(text)) constants.set(text, `$${constants.size}`)
    return constants.get(text)
  }

  const classOf = ({ names }) => classes.find(({ name }) => name === names[0])
  const isKeys = (one) => one?.fields.every(({ type }) => type.names[0] === "key") && one.fields.length > 0

  // ---------------------------------------------------------------------------------------------------------- types

  const typeOf = ({ isList, names }) => {
    const union = names.map((name) => scalars[name]?.ts ?? name).join(" | ")
    return isList ? `ReadonlyArray<${union}>` : union
  }

  const interfaceOf = (name, fields) =>
    `export interface ${name} {\n${
      fields.map(({ doc, name, type }) => `${docOf(doc ?? "", "  ")}  readonly ${name}: ${typeOf(type)}\n`).join("")
    }}\n`

  // -------------------------------------------------------------------------------------------------------- replies

  /** The classes that occur in replies. Each is encoded as a list that begins with the class name. */
  const answers = new Set()
  const addAnswers = ({ names }) => {
    for (const one of classes.filter(({ name }) => names.includes(name) && !answers.has(name))) {
      answers.add(one.name)
      for (const { type } of one.fields) addAnswers(type)
    }
  }
  for (const { result } of scripts) if (result) addAnswers(result)

  const readerOf = ({ isList, names }) => {
    const readers = names.map((name) => scalars[name]?.read ?? `to${name}`)
    const read = readers.length === 1
      ? readers[0]
      : `((input: unknown, at?: number) => ${readers.map((read) => `${read}(input, at)`).join(" ?? ")})`
    return isList ? `Binding.listOf(${read})` : read
  }

  const answerOf = ({ doc, fields, name }) => {
    const tag = { name: "_tag", type: { names: [`"${name}"`] } }
    const names = fields.map((field) => field.name)
    return `${docOf(doc)}${interfaceOf(name, [tag, ...fields])}
const to${name} = (input: unknown, at = 0): ${name} | undefined => {
  if (!Binding.isTagged(input, at, "${name}", ${fields.length})) return undefined
${fields.map(({ name, type }, i) => `  const ${name} = ${readerOf(type)}(input[at + ${i + 1}])\n`).join("")}  return ${
      names.length === 0 ? "" : `${names.map((name) => `${name} === undefined`).join(" || ")} ? undefined : `
    }{ ${[`_tag: "${name}"`, ...names].join(", ")} }
}
`
  }

  /** The counterpart of terms.mjs. */
  const packerOf = ({ fields, name }) =>
    `\nexport const pack${name} = (terms: ${name}): Array<string | number> => [${
      fields.map(({ name, type }) => scalars[type.names[0]].pack(`terms.${name}`)).join(", ")
    }]\n`

  const classText = (one) => {
    if (answers.has(one.name)) return answerOf(one)
    if (!isKeys(one)) return docOf(one.doc) + interfaceOf(one.name, one.fields) + (one.isTerms ? packerOf(one) : "")
    return `${docOf(one.doc)}export type ${one.name} = readonly [${
      one.fields.map(({ name }) => `${name}: string`).join(", ")
    }]\n`
  }

  // ------------------------------------------------------------------------------------------------------ arguments

  /**
   * The code with which Lua reads, and TypeScript sends, a parameter or one of its fields. `nextKey` returns the Lua
   * expression for the next key. `scalar` returns the code of both sides for one argument.
   */
  const valueOf = (type, path, nextKey, scalar) => {
    const one = classOf(type)
    if (isKeys(one)) {
      return {
        lua: `{${one.fields.map(({ name }) => `${name}=${nextKey()}`).join(",")}}`,
        keys: [`...${path}`],
        args: []
      }
    }
    if (one === undefined) {
      const [name] = type.names
      if (!(name in scalars)) throw new Error(`${path}: there is no type ${name}`)
      return { keys: [], ...scalar(scalars[name], path) }
    }
    const fields = one.fields.map(({ name, type }) => ({ name, ...valueOf(type, `${path}.${name}`, nextKey, scalar) }))
    return {
      lua: `{${fields.map(({ lua, name }) => `${name}=${lua}`).join(",")}}`,
      keys: fields.flatMap(({ keys }) => keys),
      args: fields.flatMap(({ args }) => args)
    }
  }

  /**
   * A list takes all keys that the single values do not use, and only one argument. A driver spends about the same time
   * on every argument of a command, however short it is.
   */
  const listOf = ({ name, type }, taken) => {
    let keys = 0
    valueOf(type, "", () => `${++keys}`, () => ({ args: [] }))
    let [key, place] = [taken.KEYS - keys, 0]
    const nextKey = () => {
      const offset = ++key
      return `KEYS[i*${keys}${offset === 0 ? "" : offset > 0 ? `+${offset}` : offset}]`
    }
    const value = valueOf(
      type,
      "item",
      nextKey,
      ({ inJson }, path) => ({ lua: `item[${++place}]`, args: [inJson(path)] })
    )
    const all = taken.KEYS === 0 ? "#KEYS" : `(#KEYS-${taken.KEYS})`
    const loop = place === 0 ? `i=1,${all}/${keys}` : `i,item in ipairs(cjson.decode(ARGV[${++taken.ARGV}]))`
    return { ...value, name, lua: `local ${name}={}\nfor ${loop} do ${name}[i]=${value.lua} end` }
  }

  const keysOf = (single, lists) => {
    const first = `[${single.flatMap(({ keys }) => keys).join(", ")}]`
    const [list, second] = lists.filter(({ keys }) => keys.length > 0)
    if (second !== undefined) throw new Error(`${list.name} and ${second.name} cannot both be lists with keys`)
    if (list === undefined) return `(${first === "[]" ? "" : "input"}) => ${first}`
    return `(input) => {
    const keys: Array<string> = ${first}
    for (const item of input.${list.name}) keys.push(${list.keys.join(", ")})
    return keys
  }`
  }

  const argsOf = (single, lists) => {
    const all = [
      ...single.flatMap(({ args }) => args),
      ...lists.filter(({ args }) => args.length > 0)
        .map(({ args, name }) => `JSON.stringify(input.${name}.map((item) => [${args.join(", ")}]))`)
    ]
    return `(${all.length === 0 ? "" : "input"}) => [${all.join(", ")}]`
  }

  const scriptOf = ({ doc, file, first, label, line, name, params, parts, result }) => {
    const taken = { KEYS: 0, ARGV: 0 }
    const single = params.filter(({ type }) => !type.isList)
      .map(({ name, type }) => ({
        name,
        ...valueOf(type, `input.${name}`, () => `KEYS[${++taken.KEYS}]`, ({ pack, unpack }, path) => (
          { lua: unpack(`ARGV[${++taken.ARGV}]`), args: [pack(path)] }
        ))
      }))
    const lists = params.filter(({ type }) => type.isList).map((param) => listOf(param, taken))
    const given = [
      `local ${single.map(({ name }) => name).join(",")}=${single.map(({ lua }) => lua).join(",")}`,
      ...lists.map(({ lua }) => lua)
    ].slice(single.length > 0 ? 0 : 1)
    const Input = `${capitalized(name)}Input`
    // Each use of a global takes a lookup by its name.
    const all = [...first, { file, line, lua: `local ARGV=ARGV ${given.join("\n")}` }, ...parts]
    const pieces = all.flatMap(piecesOf)
    const [keys, args, typed] = [keysOf(single, lists), argsOf(single, lists), `(input: ${Input})`]
    return `
${interfaceOf(Input, params)}
${docOf(doc)}export const ${name} = Binding.script({
  name: "${label ?? name}",
  obeysGrace: ${all.some(({ names }) => names?.includes("graceUntil"))},
  usesHighWater: ${all.some(({ names }) => names?.includes("highWaterArgument"))},
  sha: "${createHash("sha1").update(asSent(pieces.map(({ lua }) => lua).join("\n"))).digest("hex")}",
  parts: [${pieces.map(constantOf).join(", ")}],
  keys: ${keys.replace("(input)", typed)},
  args: ${keys.includes("(input)") ? args : args.replace("(input)", typed)},
  read: ${
      result === undefined
        ? "Binding.readNothing"
        : result.isList
        ? `Binding.only(${readerOf(result)})`
        : readerOf(result)
    }
})
`
  }

  const scriptTexts = scripts.map(scriptOf)
  return `/** Generated by scripts/lua.mjs from the .lua files beside it: change those. Git ignores this file. */
import * as Binding from "./script.js"

${classes.map(classText).join("\n")}
${[...constants].map(([text, name]) => `const ${name}: Binding.Part = ${text}\n`).join("\n")}${scriptTexts.join("")}`
}
