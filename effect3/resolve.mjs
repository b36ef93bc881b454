/**
 * Resolves imports for the Effect 3 edition. The sources and tests are written for Effect 4. An Effect module resolves
 * to its file in `shim` if there is one, and otherwise to Effect 3's own module. `paths` in tsconfig.json gives the
 * compiler the same mapping.
 */
import { existsSync, readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { fileURLToPath, pathToFileURL } from "node:url"

const require = createRequire(import.meta.url)

const inShim = {
  "#edition": "edition",
  "#http-edition": "http/edition",
  "#test-edition": "testing/edition",
  "@effect/vitest": "testing/vitest"
}

/** The url of the shim that replaces a specifier, or undefined. */
export const shimmed = (specifier) => {
  const name = inShim[specifier] ?? /^effect\/(.*)/.exec(specifier)?.[1]
  if (name === undefined) return undefined
  const url = new URL(`./shim/${name}.ts`, import.meta.url).href
  return existsSync(fileURLToPath(url)) ? url : undefined
}

/** Maps the shim's aliases `effect3` and `effect3-vitest` to the real packages, and HTTP to `@effect/platform`. */
export const ofEffect3 = (specifier) =>
  specifier.replace(/^effect3\//, "effect/").replace(/^effect3-vitest$/, "@effect/vitest")
    .replace(/^effect\/http\//, "@effect/platform/")

const isOurs = (specifier) => /^(effect|effect3|@effect\/.*|effect3-vitest|vitest)(\/|$)/.test(specifier)

/** Resolves a specifier as `import` does. vitest does not support `import.meta.resolve`. */
const find = (specifier) =>
  specifier === "vitest"
    ? new URL("./node_modules/vitest/dist/index.js", import.meta.url).href
    : pathToFileURL(require.resolve(specifier).replace("/dist/cjs/", "/dist/esm/")).href

/** The url that an import resolves to, or undefined if normal resolution applies. */
export const resolve = (specifier) => shimmed(specifier) ?? (isOurs(specifier) ? find(ofEffect3(specifier)) : undefined)

/** For Rollup, Vite and vitest. */
export const plugin = {
  name: "effect3",
  enforce: "pre",
  resolveId: (specifier) => {
    const url = resolve(specifier)
    return url === undefined ? undefined : fileURLToPath(url)
  }
}

/**
 * Expands a shim's `export *` into named exports. Otherwise esbuild would call a getter on each use of such a name,
 * which the published package does not.
 */
const withNames = (source) => {
  const [line, specifier] = /^export \* from "(effect3\/.*)"$/m.exec(source) ?? []
  if (line === undefined) return source
  const isOwn = (name) => new RegExp(`(export (const|class|function\\*?)| as) ${name}\\b(?! from)`).test(source)
  const names = Object.keys(require(ofEffect3(specifier))).filter((name) => !isOwn(name))
  return source.replace(line, `export { ${names.join(", ")} } from "${specifier}"`)
}

/** For esbuild, whose bundles run without the resolve hooks. */
export const esbuildPlugin = {
  name: "effect3",
  setup: ({ onLoad, onResolve }) => {
    onLoad({ filter: /effect3.shim.(Effect|Context|Option|Scope)\.ts$/ }, ({ path }) => ({
      contents: withNames(readFileSync(path, "utf8")),
      loader: "ts"
    }))
    onResolve({ filter: /^(#|effect|@effect|vitest)/ }, ({ path: specifier }) => {
      const url = resolve(specifier)
      if (url === undefined) return undefined
      const path = fileURLToPath(url)
      return { path, external: path.includes("node_modules") }
    })
  }
}
