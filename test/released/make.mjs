/**
 * `node test/released/make.mjs` writes `effect4.js` and `effect3.js`: the library as it was released, for tests in which
 * processes of that version work beside present ones. They need nothing of `src`, so the sources can change freely.
 * It also writes `package.tgz`: the JavaScript of the package for Effect 4, from the build of that commit.
 */
import { build } from "esbuild"
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { fileURLToPath } from "node:url"

/** Released as 4.0.0 for Effect 4 and as 3.0.0 for Effect 3. */
const commit = "7371126"

/** What a simulated process needs: `test/simulation/library.ts` has the same of the present sources. */
const simulated = `
export { BackendError } from "./src/DlockError.js"
export * as Fanout from "./src/internal/api/fanout.js"
export { guard } from "./src/internal/api/guard.js"
export { Handle } from "./src/internal/api/handle.js"
export { decode as decodeOptions } from "./src/internal/api/options.js"
export { run as runSingleton } from "./src/internal/api/singleton.js"
export { make as makeFlights } from "./src/internal/flight/flightEngine.js"
export { fanoutError, interrupted } from "./src/internal/flight/payload.js"
export { passOn } from "./src/internal/lease/keep.js"
export { acquire } from "./src/internal/lease/multi.js"
export { make as makeEngine } from "./src/internal/lease/startLeases.js"
export { make as makeConfirmedStore } from "./src/internal/redis/confirmedStore.js"
export { publish } from "./src/internal/redis/connection/subscriber.js"
export * as Lua from "./src/internal/redis/lua/generated.js"
export { make as makeStores } from "./src/internal/redis/redisLeaseStore.js"
`

/** What a real process needs. Only those of Effect 4 play a part in tests. */
const real = `
export * as Dlock from "./src/Dlock.js"
export * as PubSubLayer from "./src/PubSubLayer.js"
export * as RedisLayer from "./src/RedisLayer.js"
export * as Ticket from "./src/Ticket.js"
`

const here = fileURLToPath(new URL(".", import.meta.url))
const root = path.join(here, "../..")

const headerOf = (edition) =>
  `/**
 * effect-dlock ${edition}.0.0, for Effect ${edition}, from the sources of commit ${commit}: a frozen fixture. It is never edited.
 * Tests run it beside the present sources. \`node test/released/make.mjs\` wrote it.
 */`

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "released-"))
const archive = execFileSync("git", ["archive", commit], { cwd: root, maxBuffer: 2 ** 28 })
execFileSync("tar", ["-x", "-C", folder], { input: archive })
const { shimmed } = await import(path.join(folder, "effect3/resolve.mjs"))
const { imports } = JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8"))

/** What an import means in an edition. In that for Effect 3, `effect3/X` is how tests import Effect's own module X. */
const found = {
  4: (specifier) =>
    specifier in imports ? { path: path.join(folder, imports[specifier]) } : { path: specifier, external: true },
  3: (specifier) => {
    const url = shimmed(specifier)
    return url === undefined
      ? { path: specifier.replace(/^effect\//, "effect3/"), external: true }
      : { path: fileURLToPath(url) }
  }
}

for (const edition of [4, 3]) {
  await build({
    stdin: { contents: edition === 4 ? simulated + real : simulated, resolveDir: folder, loader: "ts" },
    absWorkingDir: folder,
    tsconfigRaw: "{}",
    outfile: path.join(here, `effect${edition}.js`),
    bundle: true,
    format: "esm",
    platform: "node",
    target: "node20",
    banner: { js: headerOf(edition) },
    plugins: [{
      name: "edition",
      setup: ({ onResolve }) => onResolve({ filter: /^[^./]/ }, ({ path: specifier }) => found[edition](specifier))
    }]
  })
}

for (const modules of ["node_modules", "effect3/node_modules"]) {
  fs.symlinkSync(path.join(root, modules), path.join(folder, modules))
}
execFileSync(process.execPath, ["scripts/build.mjs"], { cwd: folder })
const built = path.join(folder, "dist/effect4")
const code = fs.readdirSync(built, { recursive: true }).filter((file) => file.endsWith(".js"))
execFileSync("tar", ["-czf", path.join(here, "package.tgz"), "-C", built, "package.json", ...code])
fs.rmSync(folder, { recursive: true })
