/**
 * Writes `dist`: a package for Effect 4, one for Effect 3 and one with only the command line, each in a folder that is
 * ready for `npm pack`. Given the name of an edition, such as `effect4`, it writes only that edition and the command
 * line.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { parseArgs } from "node:util"
import { writeCli } from "./build/cli.mjs"
import { writeCode } from "./build/code.mjs"
import { writeDeclarations } from "./build/declarations.mjs"
import { editions, folderOf, root } from "./build/editions.mjs"
import { writeCliManifest, writeManifest } from "./build/manifest.mjs"
import "./lua.mjs"

const { positionals } = parseArgs({ allowPositionals: true })
const built = editions.filter(({ name }) => positionals.length === 0 || positionals.includes(name))
const cli = path.join(root, "dist/cli")

fs.rmSync(path.join(root, "dist"), { recursive: true, force: true })
for (const folder of [cli, ...built.map(folderOf)]) fs.mkdirSync(folder, { recursive: true })
await Promise.all([
  ...built.map(writeDeclarations),
  ...built.map(writeCode),
  writeCli(cli)
])
writeCliManifest(cli)
for (const edition of built) {
  writeManifest(edition)
  fs.cpSync(path.join(cli, "bin"), path.join(folderOf(edition), "bin"), { recursive: true })
}
