/** Bundles the worker for a client. With tsx, the starts of killed workers would take most of a round's CPU time. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Plugin } from "esbuild"
import * as fs from "node:fs"
import { fileURLToPath, pathToFileURL } from "node:url"
import { previousIndex } from "../../released/previous.js"
import { bundle, libraryAt, tested, withEffect } from "../../support/bundle.js"

export interface Program {
  /** A version of ioredis, or a client of test/system/clients. */
  readonly client: string
  readonly isIoredis: boolean
  /** The worker creates the client itself, and lends it to the library. */
  readonly isLent: boolean
  readonly file: URL
  readonly env: Readonly<Record<string, string>>
}

const lent = { "lent ioredis 5": "ioredis5", "lent ioredis 6": "ioredis" }
const ioredis: Readonly<Record<string, string>> = { "ioredis 5": "ioredis5", "ioredis 6": "ioredis", ...lent }

const packagesOf = (client: string): Plugin => ({
  name: "packages",
  setup: ({ onResolve }) => {
    onResolve({ filter: /^ioredis$/ }, () => ({ path: ioredis[client] ?? "ioredis", external: true }))
    // It finds the other clients only from its own folder.
    const load = new URL("../clients/packages/load.js", import.meta.url).href
    onResolve({ filter: /\/packages\/load\.js$/ }, () => ({ path: load, external: true }))
  }
})

/** test/support/process.ts assembles a service from the sources' internals. The soak judges what users run. */
const publicLayer: Plugin = {
  name: "public layer",
  setup: ({ onLoad }) =>
    onLoad({ filter: /support.process\.ts$/ }, () => ({
      contents: `import { Dlock } from "../../src/index.js"; export const layer = Dlock.layerOptions`
    }))
}

/** A folder from which the project's packages resolve. */
const folder = Effect.acquireRelease(
  Effect.sync(() => {
    const cache = new URL("../../../node_modules/.cache/", import.meta.url)
    fs.mkdirSync(cache, { recursive: true })
    return pathToFileURL(`${fs.mkdtempSync(fileURLToPath(new URL("soak-", cache)))}/`)
  }),
  (folder) => Effect.sync(() => fs.rmSync(folder, { recursive: true }))
)

export const programFor = (client: string, isPrevious = false): Effect.Effect<Program, never, Scope.Scope> =>
  Effect.flatMap(folder, (folder) =>
    Effect.promise(async (): Promise<Program> => {
      fs.writeFileSync(new URL("package.json", folder), JSON.stringify({ type: "module" }))
      const plugins = [packagesOf(client), publicLayer, ...isPrevious ? [libraryAt(previousIndex())] : []]
      const edition = isPrevious ? "4" : tested
      if (client in ioredis) plugins.push(withEffect(edition))
      await bundle(new URL("../faults/worker.ts", import.meta.url), folder, edition, ...plugins)
      const [isIoredis, file] = [client in ioredis, new URL("worker.js", folder)]
      const env = isIoredis ? {} : { CLIENT: client }
      return { client, isIoredis, isLent: client in lent, file, env }
    }))
