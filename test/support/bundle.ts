/** Bundles a program that many processes run. With tsx, each start would take an extra second of CPU time. */
import type { Plugin } from "esbuild"
import { build } from "esbuild"
import { fileURLToPath } from "node:url"
import { esbuildPlugin } from "../../effect3/resolve.mjs"

/** The edition under test. */
const tested = process.env["EFFECT"] === "3" ? "3" : "4"

/** Replaces the sources with another build of the library, which is loaded unchanged. */
export const libraryAt = (file: URL): Plugin => ({
  name: "library",
  setup: ({ onResolve }) => onResolve({ filter: /\/src\/index\.js$/ }, () => ({ path: file.href, external: true }))
})

/**
 * `folder` must be next to the sources, so that the project's packages resolve. Respects `IOREDIS=5` and `EFFECT=3`.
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
