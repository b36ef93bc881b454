/** A program that many processes run, as plain JavaScript: by tsx each start takes a second of processor time more. */
import type { Plugin } from "esbuild"
import { build } from "esbuild"
import { fileURLToPath } from "node:url"
import { esbuildPlugin } from "../../effect3/resolve.mjs"

/** The edition that is tested. */
const tested = process.env["EFFECT"] === "3" ? "3" : "4"

/** Another build of the library takes the place of the sources. It is loaded as it is. */
export const libraryAt = (file: URL): Plugin => ({
  name: "library",
  setup: ({ onResolve }) => onResolve({ filter: /\/src\/index\.js$/ }, () => ({ path: file.href, external: true }))
})

/**
 * `folder` is to lie beside the sources, so that the project's packages are found. `IOREDIS=5` and `EFFECT=3` are
 * heeded.
 */
export const bundle = (source: URL, folder: URL, edition: "3" | "4" = tested, ...plugins: ReadonlyArray<Plugin>) =>
  build({
    entryPoints: [fileURLToPath(source)],
    outdir: fileURLToPath(folder),
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    target: "node20",
    packages: "external",
    plugins: edition === "3" ? [esbuildPlugin, ...plugins] : [...plugins],
    ...process.env["IOREDIS"] === "5" ? { alias: { ioredis: "ioredis5" } } : {},
    sourcemap: "inline",
    logLevel: "warning"
  })
