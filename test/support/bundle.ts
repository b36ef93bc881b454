/** Bundles a program that many processes run. With tsx, each start would take an extra second of CPU time. */
import type { Plugin } from "esbuild"
import { build } from "esbuild"
import { createRequire } from "node:module"
import { fileURLToPath } from "node:url"
import { esbuildPlugin, resolve } from "../../effect3/resolve.mjs"

export type Major = "3" | "4"

/** The edition under test. */
export const tested: Major = process.env["EFFECT"] === "3" ? "3" : "4"

/** Bundles a built package of the library in place of the sources. Importing another module of `src` is an error. */
export const libraryAt = (index: URL): Plugin => ({
  name: "library",
  setup: ({ initialOptions, onResolve }) => {
    // The package has imports without names, and rightly says that they have no side effects.
    initialOptions.logOverride = { "ignored-bare-import": "silent" }
    onResolve({ filter: /^(\.\.\/)+src\// }, ({ path }) => {
      const [module] = /(?<=\/src\/)(index|HttpFanout)\.js$/.exec(path) ?? []
      return module === undefined
        ? { errors: [{ text: `${path} would run in place of the package's code` }] }
        : { path: fileURLToPath(new URL(module, index)) }
    })
  }
})

/** Puts Effect into the bundle, because loading its modules takes most of a start. */
export const withEffect = (edition: Major): Plugin => ({
  name: "effect",
  setup: ({ onResolve }) => {
    // The other clients stay outside the bundle, where Effect's own would get a second copy of Effect.
    if (process.env["CLIENT"] !== undefined) return
    onResolve(
      { filter: /^(effect3?|@effect\/platform(-node-shared)?|fast-check)(\/|$)/ },
      ({ importer, path: name }) => {
        const find = createRequire(importer).resolve
        if (name === "fast-check") return { path: find(name), external: true, sideEffects: false }
        const path = edition === "3" && !importer.includes("node_modules")
          ? fileURLToPath(resolve(name)!)
          : find(name).replace(/(?<=dist.)cjs/, "esm")
        return { path, sideEffects: !path.includes("node_modules") }
      }
    )
  }
})

/**
 * `folder` must be next to the sources, so that the project's packages resolve. Respects `IOREDIS=5` and `EFFECT=3`.
 */
export const bundle = (
  source: URL | ReadonlyArray<URL>,
  folder: URL,
  edition = tested,
  ...plugins: ReadonlyArray<Plugin>
) =>
  build({
    entryPoints: [source].flat().map((one) => fileURLToPath(one)),
    outdir: fileURLToPath(folder),
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    target: "node26",
    packages: "external",
    plugins: edition === "3" ? [...plugins, esbuildPlugin] : [...plugins],
    ...process.env["IOREDIS"] === "5" ? { alias: { ioredis: "ioredis5" } } : {},
    logLevel: "warning"
  })
