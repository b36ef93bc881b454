/** What an editor shows for the installed package, according to TypeScript's language service. */
import * as fs from "node:fs"
import * as path from "node:path"
import ts from "typescript"

const options = { strict: true, module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2022, types: [] }

/** The objects whose members programs call, beside the modules. */
const objects = {
  service: "Dlock.Service",
  lock: "ReadWriteLock.WriteLock",
  multiLock: "Lock.MultiLock",
  semaphore: "Semaphore.Semaphore",
  readWriteLock: "ReadWriteLock.ReadWriteLock",
  ticket: "Ticket.Ticket",
  instance: "DlockPromise.Instance",
  handle: "DlockPromise.LockHandle",
  promiseSemaphore: "DlockPromise.Semaphore",
  promiseReadWriteLock: "DlockPromise.ReadWriteLock"
}

/**
 * The documentation of each value of the modules and each member of their objects, by the place where it is shown:
 * `Dlock.fanout` for the name, `Dlock.fanout()` for a call, and `Dlock.fanout, overload 2` while arguments are typed.
 */
export const hoversIn = (consumer: string, modules: ReadonlyArray<string>): ReadonlyMap<string, string> => {
  const file = path.join(consumer, "hovered.ts")
  const head = [
    ...modules.map((name) => `import * as ${name} from "effect-dlock/${name}"`),
    ...Object.entries(objects).map(([name, type]) => `declare const ${name}: ${type}`)
  ]
  let text = ""
  const write = (lines: ReadonlyArray<string>) => text = [...head, ...lines, ""].join(";\n")
  const endOf = (line: string) => text.indexOf(`\n${line};`) + 1 + line.length
  const editor = ts.createLanguageService({
    fileExists: ts.sys.fileExists,
    readFile: ts.sys.readFile,
    realpath: fs.realpathSync,
    getCompilationSettings: () => options,
    getCurrentDirectory: () => consumer,
    getDefaultLibFileName: ts.getDefaultLibFilePath,
    getProjectVersion: () => text,
    getScriptFileNames: () => [file],
    getScriptVersion: (name) => name === file ? text : "",
    getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(name === file ? text : fs.readFileSync(name, "utf8"))
  })

  const owners = [...modules, ...Object.keys(objects)].map((name) => `${name}.`)
  write(owners)
  const members = owners.flatMap((owner) =>
    editor.getCompletionsAtPosition(file, endOf(owner), {})!.entries.map(({ name }) => owner + name)
  )

  write(members.flatMap((member) => [member, `${member}()`]))
  const hover = (at: number) => ts.displayPartsToString(editor.getQuickInfoAtPosition(file, at)?.documentation)
  const hovers = new Map<string, string>()
  for (const member of members) {
    hovers.set(member, hover(endOf(member) - 1))
    const call = endOf(`${member}()`)
    const overloads = editor.getSignatureHelpItems(file, call - 1, {})?.items ?? []
    if (overloads.length > 0) hovers.set(`${member}()`, hover(call - 3))
    // A hover shows the comment of the name, unless there are several signatures.
    if (overloads.length < 2) continue
    for (const [index, { documentation }] of overloads.entries()) {
      hovers.set(`${member}, overload ${index + 1}`, ts.displayPartsToString(documentation))
    }
  }
  editor.dispose()
  return hovers
}
