// Builds only the command line, for `npm run dlock`. It leaves `dist` alone, and takes much less time than a build.
import * as fs from "node:fs"
import * as path from "node:path"
import { writeCli } from "./build/cli.mjs"
import { root } from "./build/editions.mjs"

const folder = path.join(root, "scripts/.build")

fs.mkdirSync(folder, { recursive: true })
await writeCli(folder)
// The program reads its version from there.
fs.copyFileSync(path.join(root, "package.json"), path.join(folder, "package.json"))
