/** The changes of the public API since versions 4.0.0 and 3.0.0, and whether each breaks a program. */
import * as fs from "node:fs"
import * as path from "node:path"
import ts from "typescript"
import * as Compared from "../released/programs/exports.js"
import { root } from "./consumers.js"

type Row = readonly [name: string, change: string, breaks: string]

/** Why a change breaks no program, although the compiler says that it does. */
const reasons: ReadonlyMap<string, string> = new Map(Object.values(Compared).flatMap((all) => Object.entries(all)))

const keepOnEffect3 = "**yes**, on Effect 3, if it uses `keep` of the options that it gets or derives as a duration"

/** The changes that break a program, although the compiler, which sees only Effect 4 here, finds that they fit. */
const breaksOfEffect3: ReadonlyMap<string, string> = new Map(
  ["Dlock.Service", "Dlock.fanout", "Dlock.push", "Fanout.fanout", "Fanout.push"].map((name) => [name, keepOnEffect3])
)

const declarations = path.join(root, "test/package/api/released")
const pairs = path.join(root, "test/released/programs/exports.ts")

const compile = (): ts.Program => {
  const config = ts.getParsedCommandLineOfConfigFile(path.join(root, "tsconfig.json"), undefined, {
    ...ts.sys,
    onUnRecoverableConfigFileDiagnostic: ({ messageText }) => {
      throw new Error(JSON.stringify(messageText))
    }
  })
  return ts.createProgram([pairs], config?.options ?? {})
}

const without = (names: ReadonlyArray<string>, others: ReadonlyArray<string>): ReadonlyArray<string> =>
  names.filter((name) => !others.includes(name))

/** A table with a row for each name that is new, gone or different. */
export const changes = (): string => {
  const program = compile()
  const checker = program.getTypeChecker()
  const fileAt = (file: string): ts.SourceFile => {
    const found = program.getSourceFile(file)
    if (found === undefined) throw new Error(`${file} is not compiled`)
    return found
  }
  const exportsOf = (file: string): ReadonlyArray<string> => {
    const module = checker.getSymbolAtLocation(fileAt(file))
    return module === undefined ? [] : checker.getExportsOfModule(module).map(({ name }) => name)
  }
  const names = fs.readdirSync(declarations).filter((file) => /^[A-Z]/.test(file)).flatMap((file) => {
    const [then, now] = [exportsOf(path.join(declarations, file)), exportsOf(path.join(root, "src", file))]
    const full = (name: string) => `${path.parse(file).name}.${name}`
    return [
      ...without(now, then).map((name): Row => [full(name), "new", "no"]),
      ...without(then, now).map((name): Row => [full(name), "gone", "**yes**"])
    ]
  })

  /** The words of a type. The compiler orders unions by what it saw first, and adds undefined only to some parameters. */
  const wordsOf = (type: ts.Type): string =>
    checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation).replaceAll(" | undefined", "")
      .split(/\W+/).sort().join(" ")
  const typesOf = (type: ts.Type): ReadonlyMap<string, ts.Type> =>
    new Map(type.getProperties().map((field) => [field.name, checker.getTypeOfSymbol(field)]))
  /** Leaves out methods, and what a class inherits from Effect. */
  const isOwn = ({ declarations = [], flags }: ts.Symbol): boolean =>
    (flags & ts.SymbolFlags.Method) === 0 &&
    declarations.every((one) => !one.getSourceFile().fileName.includes("/node_modules/"))

  const verdict = (name: string, fits: boolean): string =>
    fits || reasons.has(name) ? breaksOfEffect3.get(name) ?? reasons.get(name) ?? "no" : "**yes**"

  /** What `Parameters` gives: the parameters of the last overload. */
  const parametersOf = (type: ts.Type): ReadonlyArray<ts.Type> => {
    const last = type.getCallSignatures().at(-1)
    // The type parameters of two signatures never fit each other.
    return last === undefined || last.typeParameters ? [] : last.parameters.map((one) => checker.getTypeOfSymbol(one))
  }
  /** A wider parameter suits every call, but not a program that derives a type from it. */
  const widened = (then: ts.Type, now: ts.Type): string | undefined => {
    const after = parametersOf(now)
    const index = parametersOf(then).findIndex((type, at) => !checker.isTypeAssignableTo(after[at] ?? type, type))
    return index === -1 ? undefined : `**yes**, if it uses \`Parameters<…>[${index}]\` as the former type`
  }

  const valueRows = (module: string, then: ts.Type, now: ts.Type): ReadonlyArray<Row> => {
    const after = typesOf(now)
    return [...typesOf(then)].flatMap(([name, before]): ReadonlyArray<Row> => {
      const type = after.get(name)
      if (type === undefined) return []
      const full = `${module}.${name}`
      const fits = checker.isTypeAssignableTo(type, before) || reasons.has(full)
      if (fits && wordsOf(before) === wordsOf(type)) return []
      return [[full, "different", (fits ? widened(before, type) : undefined) ?? verdict(full, fits)]]
    })
  }

  const typeRows = (name: string, then: ts.Type, now: ts.Type, isInput: boolean): ReadonlyArray<Row> => {
    const [before, after] = [typesOf(then), typesOf(now)]
    const parts = {
      new: now.getProperties().filter((field) => !before.has(field.name) && isOwn(field)).map((field) => field.name),
      gone: without([...before.keys()], [...after.keys()]),
      different: [...before].flatMap(([field, type]) => {
        const present = after.get(field)
        return present === undefined || wordsOf(present) === wordsOf(type) ? [] : [field]
      })
    }
    // Programs pass inputs, so the old ones must still fit. They get outputs, so the new ones must fit the old type.
    const fits = isInput
      ? checker.isTypeAssignableTo(then, now) && parts.gone.length === 0
      : checker.isTypeAssignableTo(now, then)
    const words = Object.entries(parts).filter(([, fields]) => fields.length > 0)
      .map(([what, fields]) => `${what}: ${fields.map((field) => `\`${field}\``).join(", ")}`)
    return words.length === 0 && fits ? [] : [[name, words.join("; "), verdict(name, fits)]]
  }

  const types = fileAt(pairs).statements.filter(ts.isInterfaceDeclaration).flatMap(({ members, name: { text } }) =>
    members.filter(ts.isPropertySignature).flatMap(({ name, type }) => {
      const elements = type !== undefined && ts.isTupleTypeNode(type) ? type.elements : []
      const [then, now] = elements.map((one) => checker.getTypeFromTypeNode(one))
      if (then === undefined || now === undefined) return []
      const full = ts.isStringLiteral(name) ? name.text : name.getText()
      return text === "Modules" ? valueRows(full, then, now) : typeRows(full, then, now, text === "Inputs")
    })
  )

  const rows = [...names, ...types].map((row) => `| ${row.join(" | ")} |`)
  return [
    "# Changes of the public API since 4.0.0 and 3.0.0\n",
    "| name | change | breaks a program |",
    "| --- | --- | --- |",
    ...[...new Set(rows)].sort(),
    ""
  ].join("\n")
}
