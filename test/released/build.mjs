/**
 * `node build.mjs <commit> <folder>` builds a release from its commit. Alongside its sources, the folder gets:
 *
 * - `index.js` and `HttpFanout.js`, the public modules for Effect 4
 * - `simulated4.js` and `simulated3.js`, the internal modules that a simulated process runs
 */
import { build } from "esbuild"
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { buildOnce } from "./buildOnce.mjs"

const [commit, folder] = process.argv.slice(2)
const root = fileURLToPath(new URL("../..", import.meta.url))

const checkOut = (checkout) => {
  const paths = ["src", "scripts", "effect3", "test/simulation", ":!*.test.ts", ":(glob)*.json"]
  const archive = execFileSync("git", ["archive", commit, ...paths], { cwd: root, maxBuffer: 2 ** 28 })
  execFileSync("tar", ["-x", "-C", checkout], { input: archive })
  const modules = path.join(checkout, "effect3/node_modules")
  fs.symlinkSync(path.relative(path.dirname(modules), path.join(root, "effect3/node_modules")), modules)
  execFileSync(process.execPath, ["scripts/lua.mjs"], { cwd: checkout })
}

/** What an import means in each edition. In that for Effect 3, `effect3/X` is how tests import Effect's own module X. */
const resolversOf = async (checkout) => {
  const { shimmed } = await import(pathToFileURL(path.join(checkout, "effect3/resolve.mjs")).href)
  const { imports } = JSON.parse(fs.readFileSync(path.join(checkout, "package.json"), "utf8"))
  return {
    4: ({ path: specifier }) =>
      specifier in imports ? { path: path.join(checkout, imports[specifier]) } : { path: specifier, external: true },
    3: ({ path: specifier }) => {
      const url = shimmed(specifier)
      return url === undefined
        ? { path: specifier.replace(/^effect\//, "effect3/"), external: true }
        : { path: fileURLToPath(url) }
    }
  }
}

await buildOnce(folder, async (checkout) => {
  checkOut(checkout)
  const read = (file) => fs.readFileSync(path.join(checkout, file), "utf8")
  const resolvers = await resolversOf(checkout)
  const bundle = (major, options) =>
    build({
      absWorkingDir: checkout,
      tsconfigRaw: read("tsconfig.json"),
      bundle: true,
      format: "esm",
      platform: "node",
      target: "node26",
      plugins: [{ name: "edition", setup: ({ onResolve }) => onResolve({ filter: /^[^./]/ }, resolvers[major]) }],
      ...options
    })

  // `present` of the release's own simulation, without the release that follows it in the file.
  const [own] = read("test/simulation/library.ts").split("export type Library")
  // That of 4.22 lacks `makeFanoutStream`, which works only with the `fanout` of the same bundle.
  const streams = `
    import * as Streams from "../../src/internal/api/fanout/stream.js"
    present.makeFanoutStream ??= Streams.makeFanoutStream`
  const contents = own.replace(/^import .*\/released\/.*$/gm, "") + streams
  const stdin = { contents, resolveDir: path.join(checkout, "test/simulation"), loader: "ts" }
  for (const major of [4, 3]) await bundle(major, { stdin, outfile: `simulated${major}.js` })
  await bundle(4, { entryPoints: ["./src/index.ts", "./src/HttpFanout.ts"], splitting: true, outdir: "." })
})
