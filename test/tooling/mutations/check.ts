/** Rejects mutations that do not compile. Any test that reaches one fails, which says nothing about its rule. */
import { transformSync } from "esbuild"
import luaparse from "luaparse"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { readSources } from "../../../scripts/lua/contract.mjs"
import { typescriptOf } from "../../../scripts/lua/typescript.mjs"
import { luaFiles, luaFolder } from "../../support/luaFiles.js"
import type { Mutation } from "./mutations.js"

const root = fileURLToPath(new URL("../../../", import.meta.url))

const read = (file: string): string => fs.readFileSync(path.resolve(root, file), "utf8")

/** The text of its file, with the mistake. */
const mutated = ({ file, find, replace }: Mutation): string => read(file).split(find).join(replace)

const problem = ({ file, name }: Mutation, what: string): string => `${name}, in ${file}: ${what}`

const misplacementOf = (mutation: Mutation): ReadonlyArray<string> => {
  const times = read(mutation.file).split(mutation.find).length - 1
  if (times !== 1) return [problem(mutation, `its text occurs ${times} times`)]
  return mutation.find === mutation.replace ? [problem(mutation, "it changes nothing")] : []
}

/** Compiling takes long, so each round has one mutation in as many files as possible. */
const roundsOf = (mutations: ReadonlyArray<Mutation>): ReadonlyArray<ReadonlyMap<string, Mutation>> => {
  const rounds: Array<Map<string, Mutation>> = []
  for (const mutation of mutations) {
    const file = path.join(root, mutation.file)
    const round = rounds.find((round) => !round.has(file))
    if (round === undefined) rounds.push(new Map([[file, mutation]]))
    else round.set(file, mutation)
  }
  return rounds
}

/** What Redis provides, and the scripts that others call. */
const providedGlobals = read(".luacheckrc").match(/(?<=")\w+(?=")/g) ?? []

/** The globals that a file uses, and those that it defines for all files. */
const globalsOf = (lua: string) => {
  const chunk = luaparse.parse(lua, { luaVersion: "5.1", scope: true })
  // SAFETY: the option `scope` adds this field, which the types of luaparse lack.
  const { globals } = chunk as luaparse.Chunk & { readonly globals: ReadonlyArray<luaparse.Identifier> }
  const defines = chunk.body
    .flatMap((one): ReadonlyArray<luaparse.Node | null> =>
      one.type === "AssignmentStatement" ? one.variables : one.type === "FunctionDeclaration" ? [one.identifier] : []
    )
    .flatMap((target) => target?.type === "Identifier" ? [target.name] : [])
  return { uses: globals.map(({ name }) => name), defines }
}

/** Why scripts/lua.mjs fails with all of these mutations, if it does. */
const generatorErrorOf = (mutations: Iterable<Mutation>): string | undefined => {
  const copy = fs.mkdtempSync(path.join(os.tmpdir(), "mutated-lua-"))
  fs.cpSync(luaFolder, copy, { recursive: true })
  for (const mutation of mutations) {
    fs.writeFileSync(path.join(copy, path.relative(luaFolder, path.join(root, mutation.file))), mutated(mutation))
  }
  try {
    typescriptOf(readSources(copy))
    return undefined
  } catch (error) {
    return String(error)
  } finally {
    fs.rmSync(copy, { recursive: true })
  }
}

const luaProblemsOf = (mutations: ReadonlyArray<Mutation>): ReadonlyArray<string> => {
  const originals = luaFiles.map((file) => ({ file: path.basename(file), ...globalsOf(read(file)) }))
  const variableErrorOf = (mutation: Mutation): string | undefined => {
    const all = originals.map((one) => one.file === path.basename(mutation.file) ? globalsOf(mutated(mutation)) : one)
    const defined = new Set([...providedGlobals, ...all.flatMap(({ defines }) => defines)])
    const unknown = all.flatMap(({ uses }) => uses).find((name) => !defined.has(name))
    return unknown && `the variable ${unknown} is not defined`
  }
  return roundsOf(mutations).flatMap((round) => {
    const generates = generatorErrorOf(round.values()) === undefined
    return [...round.values()].flatMap((mutation) => {
      const refusal = generates ? undefined : generatorErrorOf([mutation])
      // The generator takes an undefined variable for a global, and would blame the locals of the same name.
      const error = refusal?.startsWith("SyntaxError") ? refusal : variableErrorOf(mutation) ?? refusal
      return error === undefined ? [] : [problem(mutation, error)]
    })
  })
}

/** Checks only the syntax, because the tests run without a check of types. */
const typescriptProblemsOf = (mutation: Mutation): ReadonlyArray<string> => {
  try {
    transformSync(mutated(mutation), { loader: "ts" })
    return []
  } catch (error) {
    return [problem(mutation, String(error))]
  }
}

/** One line for each mutation that cannot be made, or does not compile. */
export const problemsOf = (mutations: ReadonlyArray<Mutation>): ReadonlyArray<string> => {
  const placed = mutations.filter((mutation) => misplacementOf(mutation).length === 0)
  return [
    ...mutations.flatMap(misplacementOf),
    ...luaProblemsOf(placed.filter(({ file }) => file.endsWith(".lua"))),
    ...placed.filter(({ file }) => file.endsWith(".ts")).flatMap(typescriptProblemsOf)
  ]
}
