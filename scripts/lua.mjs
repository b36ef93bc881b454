// Compiles the .lua files in src/internal/redis/lua to generated.ts, which has their text, typed arguments and decoders.
// Git ignores that file, so every command that reads the sources runs this script first. scripts/README.md describes
// the annotations.
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { readSources } from "./lua/contract.mjs"
import { typescriptOf } from "./lua/typescript.mjs"

const folder = fileURLToPath(new URL("../src/internal/redis/lua/", import.meta.url))
const target = path.join(folder, "generated.ts")
const source = typescriptOf(readSources(folder))

// Commands run in parallel, so a reader must never see half a file: leave a current one alone, and replace a stale one
// atomically.
if (!fs.existsSync(target) || fs.readFileSync(target, "utf8") !== source) {
  const temporary = `${target}.${process.pid}`
  fs.writeFileSync(temporary, source)
  fs.renameSync(temporary, target)
}
