/**
 * `node test/released/make.mjs <commit> <version for Effect 4> <version for Effect 3>` packs a release for the tests that
 * run it beside the present sources. It writes one file for each edition, `<version>.tgz`, which is never edited:
 *
 * - `package` has the declarations from the build of that commit. For Effect 4 it also has the code, which tests run.
 * - `simulated.js` has the internal modules that a simulated process runs.
 */
import { build } from "esbuild"
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { fileURLToPath } from "node:url"

const [commit, ...versions] = process.argv.slice(2)
if (versions.length !== 2) throw new Error("Name a commit and its two versions, such as: 28f5a24e 4.1.0 3.1.0")

const here = fileURLToPath(new URL(".", import.meta.url))
const root = path.join(here, "../..")
const checkout = fs.mkdtempSync(path.join(os.tmpdir(), "released-"))
const read = (file) => fs.readFileSync(path.join(checkout, file), "utf8")

const archive = execFileSync("git", ["archive", commit], { cwd: root, maxBuffer: 2 ** 28 })
execFileSync("tar", ["-x", "-C", checkout], { input: archive })
for (const modules of ["node_modules", "effect3/node_modules"]) {
  fs.symlinkSync(path.join(root, modules), path.join(checkout, modules))
}
execFileSync(process.execPath, ["scripts/build.mjs"], { cwd: checkout })

/** The simulation of 4.0.0 had no list of what it needs from the library. */
const ofFirstRelease = `
export { BackendError } from "../../src/DlockError.js"
export * as Fanout from "../../src/internal/api/fanout.js"
export { guard } from "../../src/internal/api/guard.js"
export { Handle } from "../../src/internal/api/handle.js"
export { decode as decodeOptions } from "../../src/internal/api/options.js"
export { run as runSingleton } from "../../src/internal/api/singleton.js"
export { make as makeFlights } from "../../src/internal/flight/flightEngine.js"
export { fanoutError, interrupted } from "../../src/internal/flight/payload.js"
export { passOn } from "../../src/internal/lease/keep.js"
export { acquire } from "../../src/internal/lease/multi.js"
export { make as makeEngine } from "../../src/internal/lease/startLeases.js"
export { make as makeConfirmedStore } from "../../src/internal/redis/confirmedStore.js"
export { publish } from "../../src/internal/redis/connection/subscriber.js"
export * as Lua from "../../src/internal/redis/lua/generated.js"
export { make as makeStores } from "../../src/internal/redis/redisLeaseStore.js"
`

/** `present` of the release's own simulation, without the older releases that follow it in the file. */
const simulated = versions[0] === "4.0.0"
  ? ofFirstRelease
  : read("test/simulation/library.ts").split("export type Library")[0]

const { shimmed } = await import(path.join(checkout, "effect3/resolve.mjs"))
const { imports } = JSON.parse(read("package.json"))

/** What an import means in an edition. In that for Effect 3, `effect3/X` is how tests import Effect's own module X. */
const found = {
  4: (specifier) =>
    specifier in imports ? { path: path.join(checkout, imports[specifier]) } : { path: specifier, external: true },
  3: (specifier) => {
    const url = shimmed(specifier)
    return url === undefined
      ? { path: specifier.replace(/^effect\//, "effect3/"), external: true }
      : { path: fileURLToPath(url) }
  }
}

for (const version of versions) {
  const [major] = version.split(".")
  const folder = path.join(checkout, version)
  await build({
    stdin: { contents: simulated, resolveDir: path.join(checkout, "test/simulation"), loader: "ts" },
    absWorkingDir: checkout,
    tsconfigRaw: read("tsconfig.json"),
    outfile: path.join(folder, "simulated.js"),
    bundle: true,
    format: "esm",
    platform: "node",
    target: "node20",
    plugins: [{
      name: "edition",
      setup: ({ onResolve }) => onResolve({ filter: /^[^./]/ }, ({ path: specifier }) => found[major](specifier))
    }]
  })
  const code = `needs-effect-${major}`
  fs.cpSync(path.join(checkout, `dist/effect${major}`, code), path.join(folder, "package", code), {
    recursive: true,
    filter: (file) =>
      major === "4" ? !file.endsWith(".map") : file.endsWith(".d.cts") || fs.statSync(file).isDirectory()
  })
  const manifest = { ...JSON.parse(read(`dist/effect${major}/package.json`)), version, gitHead: commit }
  fs.writeFileSync(path.join(folder, "package/package.json"), JSON.stringify(manifest, null, 2))
  execFileSync("tar", ["-czf", path.join(here, `${version}.tgz`), "-C", folder, "package", "simulated.js"])
}
fs.rmSync(checkout, { recursive: true })
