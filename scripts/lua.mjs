// Writes src/internal/redis/lua/generated.ts: the scripts from the .lua files in that folder, with typed arguments and
// replies. With --check it writes nothing, and fails if the file is out of date. scripts/README.md describes the
// contract.
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { readSources } from "./lua/contract.mjs"
import { typescriptOf } from "./lua/typescript.mjs"

const folder = fileURLToPath(new URL("../src/internal/redis/lua/", import.meta.url))
const target = path.join(folder, "generated.ts")

const written = typescriptOf(readSources(folder))
if (!process.argv.includes("--check")) fs.writeFileSync(target, written)
else if (fs.readFileSync(target, "utf8") !== written) {
  console.error(
    `${path.relative("", target)} is not what its .lua files make. Run npm run generate, and commit the result.`
  )
  process.exit(1)
}
