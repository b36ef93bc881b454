/** The packed library under the tools of its users: bundlers, the compiler, a test runner and a hardened Node. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import type { BuildOptions } from "esbuild"
import { build } from "esbuild"
import * as fs from "node:fs"
import * as path from "node:path"
import ts from "typescript"
import type { RedisServer } from "../support/redisServer.js"
import { startRedis } from "../support/redisServer.js"
import type { Edition } from "./consumers.js"
import { bin, editions, evaluate, failure, project, run, workspace } from "./consumers.js"
import { npm, pack, pnpm, readmePrograms } from "./installed.js"
import { effect, locked, pinned } from "./versions.js"

let server: RedisServer
let webpackFolder: string

beforeAll(async () => {
  server = await startRedis()
  webpackFolder = project("webpack")
  await pnpm(webpackFolder, pinned("webpack", "5.114.6"))
})

afterAll(async () => {
  await server.stop()
  fs.rmSync(workspace, { recursive: true, force: true })
})

/** Writes `main.cjs` or `main.mjs` into `out`. */
type Bundler = (entry: string, out: string) => Promise<unknown>

const esbuild = (options: BuildOptions): Bundler => async (entry, outdir) => {
  const outExtension = { ".js": options.format === "esm" ? ".mjs" : ".cjs" }
  const common = { bundle: true, platform: "node", logLevel: "silent" } as const
  const { warnings } = await build({ entryPoints: { main: entry }, outdir, outExtension, ...common, ...options })
  assert.deepStrictEqual(warnings, [])
}

const webpack: Bundler = (entry, out) => {
  const output = { path: out, filename: "main.cjs", chunkFilename: "[id].cjs" }
  const config = { mode: "production", target: "node", entry, output, optimization: { minimize: false } }
  return evaluate(
    webpackFolder,
    "commonjs",
    `require("webpack")(${JSON.stringify(config)}, (error, stats) => {
      if (error || stats.hasErrors()) throw error ?? new Error(stats.toString("errors-only"))
    })`
  )
}

/** What esbuild's users add for packages that call `require`, such as ioredis. */
const banner = { js: `import { createRequire } from "module"; const require = createRequire(import.meta.url);` }

const bundlers = {
  "esbuild as CommonJS": esbuild({ format: "cjs", minify: true }),
  "esbuild as an ES module": esbuild({ format: "esm", banner }),
  "esbuild with splitting": esbuild({ format: "esm", banner, splitting: true }),
  webpack
}

const write = (folder: string, name: string, text: string): string => {
  fs.writeFileSync(path.join(folder, name), text)
  return path.join(folder, name)
}

/** Bundles a program and returns what it prints. No `node_modules` is in reach, unless `parent` has one. */
const runBundled = async (bundler: Bundler, entry: string, parent = workspace): Promise<string> => {
  const out = fs.mkdtempSync(path.join(parent, "bundle-"))
  await bundler(entry, out)
  return run(out, process.execPath, fs.existsSync(path.join(out, "main.cjs")) ? "main.cjs" : "main.mjs")
}

const imports = {
  module: `import * as Effect from "effect/Effect"
    import * as ManagedRuntime from "effect/ManagedRuntime"
    import { Dlock } from "effect-dlock"
  `,
  commonjs: `const Effect = require("effect/Effect")
    const { Dlock } = require("effect-dlock")
  `
}

const locking = () =>
  `Dlock.withLock(Effect.succeed("locked"), "k").pipe(Effect.provide(Dlock.layerRedis({ url: "${server.url}" })))`

const bySync = () =>
  `${imports.module}
  const runtime = ManagedRuntime.make(Dlock.layerRedis({ url: "${server.url}" }))
  runtime.runSync(Effect.void)
  runtime.runPromise(Dlock.withLock(Effect.succeed("locked"), "k")).then(console.log).finally(() => runtime.dispose())`

const inMemoryThenRedis = () =>
  `Effect.runPromise(Dlock.withLock(Effect.succeed("in memory"), "k").pipe(Effect.provide(Dlock.layerMemory)))
    .then(console.log).then(() => Effect.runPromise(${locking()}))
    .then(console.log, ({ message }) => console.log(message))`

const needsIoredis = /^in memory\neffect-dlock: this layer needs ioredis: npm install ioredis/

/** Type checks a program. Returns the errors. */
const compile = (folder: string, name: string, text: string, options: object): Promise<string> => {
  const compilerOptions = { strict: true, noEmit: true, target: "ES2022", types: ["node"], ...options }
  const config = JSON.stringify({ compilerOptions, files: [write(folder, `${name}.ts`, text)] })
  return run(folder, bin("tsc"), "--project", write(folder, `${name}.json`, config)).catch(String)
}

/** The edition for Effect 4 has only ES modules, but CommonJS can require them. */
const moduleTypes = ["module", "commonjs"] as const

const suite = ({ major, peers }: Edition): void => {
  let tarball: string
  let full: string
  let bare: string
  let wholeProgram: string

  beforeAll(async () => {
    tarball = await pack(`./dist/effect${major}`)
    full = project(`with-ioredis-${major}`)
    bare = project(`without-ioredis-${major}`)
    await pnpm(full, tarball, ...peers, pinned("iovalkey", "0.4.0"), locked("@types/node"))
    // Many projects have an old node-redis for something else, and npm checks optional peers too.
    await npm(bare, tarball, effect[major], "redis@4.7.1", locked("@types/node"))
    const readme = readmePrograms(server.url).find((code) => code.includes("Dlock.fanout"))!
      .replace(/sleep\("\d+ seconds"\)/, "sleep(10)")
    wholeProgram = write(
      full,
      "wholeProgram.js",
      ts.transpile(readme, { module: ts.ModuleKind.ESNext, target: ts.ScriptTarget.ES2022 })
    )
  })

  for (const [name, bundler] of Object.entries(bundlers)) {
    it(`README's whole program takes its lock when bundled by ${name}`, async () => {
      assert.include(await runBundled(bundler, wholeProgram), "charging customer 42")
    })

    it(`A project without ioredis can be bundled by ${name}, and only a layer that needs it says so`, async () => {
      const entry = write(bare, "main.js", imports.module + inMemoryThenRedis())
      assert.match(await runBundled(bundler, entry), needsIoredis)
    })
  }

  it.each([["esbuild", bundlers["esbuild as CommonJS"]], ["webpack", webpack]])(
    "A CommonJS program can be bundled by %s, with and without ioredis",
    async (_, bundler) => {
      const program = imports.commonjs + inMemoryThenRedis()
      assert.strictEqual(await runBundled(bundler, write(full, "main.cjs", program)), "in memory\nlocked\n")
      assert.match(await runBundled(bundler, write(bare, "main.cjs", program)), needsIoredis)
    }
  )

  it("The types resolve with \"module\": \"commonjs\"", async () => {
    const program = `import { Dlock } from "effect-dlock"
      import { once } from "effect-dlock/Dlock"
      export const same: typeof Dlock.once = once
      // @ts-expect-error a key is no number
      once(1)`
    assert.strictEqual(await compile(full, "classic", program, { module: "commonjs", skipLibCheck: true }), "")
  })

  it("An ES module bundle without `require` uses an installed ioredis, or else names the banner", async () => {
    const bundler = esbuild({ format: "esm" })
    assert.include(await runBundled(bundler, wholeProgram, full), "charging customer 42")
    const error = await failure(runBundled(bundler, wholeProgram))
    assert.include(error, "effect-dlock: ioredis calls `require`, which this ES module bundle lacks")
  })

  it("Without a bundler, a missing ioredis and a broken one have different errors", async () => {
    for (const type of moduleTypes) {
      assert.match(await evaluate(bare, type, imports[type] + inMemoryThenRedis()), needsIoredis)
    }
    const broken = path.join(bare, "node_modules/ioredis")
    fs.mkdirSync(broken)
    try {
      write(broken, "index.js", `require("its-dependency")`)
      for (const type of moduleTypes) {
        const printed = await evaluate(bare, type, imports[type] + inMemoryThenRedis())
        assert.include(printed, "ioredis failed to load: Cannot find module 'its-dependency'")
      }
    } finally {
      fs.rmSync(broken, { recursive: true })
    }
  })

  it("`runSync` builds a layer, without a bundler and with esbuild", async () => {
    const entry = write(full, "sync.js", bySync())
    assert.strictEqual(await run(full, process.execPath, entry), "locked\n")
    assert.strictEqual(await runBundled(bundlers["esbuild as CommonJS"], entry), "locked\n")
    assert.strictEqual(await runBundled(bundlers["esbuild with splitting"], entry), "locked\n")
  })

  it("A program locks, and reads the error of a held lock, with frozen intrinsics", async () => {
    const program = `${imports.module}
      const refused = Effect.flip(Effect.scoped(Dlock.tryLock("k"))).pipe(Effect.map(({ stack }) => stack))
      const both = Effect.scoped(Effect.andThen(Dlock.lock("k"), refused))
      Effect.runPromise(Effect.provide(both, Dlock.layerRedis({ url: "${server.url}" }))).then(console.log)`
    const printed = await run(full, process.execPath, "--frozen-intrinsics", write(full, "frozen.js", program))
    assert.match(printed, /^LockAcquisitionError: .*"k"/)
  })

  it("Where Deno does not allow reading the host name, a holder is named by its process id", async () => {
    const program = `${imports.module}
      globalThis.Deno = { permissions: { querySync: () => ({ state: "prompt" }) } }
      const inspected = Dlock.withLock(Dlock.inspect("k"), "k")
      const { holders } = await Effect.runPromise(Effect.provide(inspected, Dlock.layerRedis({ url: "${server.url}" })))
      console.log(holders[0].metadata)`
    assert.match(await evaluate(full, "module", program), /^pid \d+\n$/)
  })

  it("`vi.mock` replaces ioredis in a library that vitest inlines", async () => {
    write(full, "vitest.config.js", `export default { test: { server: { deps: { inline: ["effect-dlock"] } } } }`)
    for (const name of ["Redis", "default"]) {
      const program = `import { expect, it, vi } from "vitest"
        ${imports.module}
        vi.mock("ioredis", () => ({ ${name}: class { constructor() { throw new Error("the mock") } } }))
        it("uses the mock", () => expect(Effect.runPromise(${locking()})).rejects.toThrow("the mock"))`
      write(full, `${name}.test.js`, program)
    }
    assert.match(await run(full, bin("vitest"), "run", "--no-color"), /Tests +2 passed/)
  })

  it("A project without ioredis compiles without skipLibCheck", async () => {
    const program = `import { Dlock, RedisLayer } from "effect-dlock"
      export const layers = [Dlock.layerMemory, RedisLayer.layerNodeRedis]
      // @ts-expect-error a key is no number
      Dlock.once(1)`
    assert.strictEqual(await compile(bare, "types", program, { module: "NodeNext", target: "ESNext" }), "")
  })

  it("The clients of iovalkey compile and lock", async () => {
    const program = `import { Dlock, DlockPromise, Fencing, PubSubLayer, RedisLayer } from "effect-dlock"
      import * as Effect from "effect/Effect"
      import * as Layer from "effect/Layer"
      import { Cluster, Redis } from "iovalkey"
      export const onCluster = () => RedisLayer.layerClient(new Cluster([]))
      // @ts-expect-error messages need a client of a single server
      export const refused = () => PubSubLayer.layerClient(new Cluster([]))
      const [client, subscriber] = [new Redis("${server.url}"), new Redis("${server.url}")]
      const clients = Layer.merge(RedisLayer.layerClient(client), PubSubLayer.layerClient(subscriber))
      const write = Dlock.withLock((lock) => Fencing.write(client, lock, "value", "SET", 1), "k")
      console.log(await Effect.runPromise(Effect.provide(write, Layer.provide(Dlock.layer, clients))))
      const locks = DlockPromise.make({ client })
      console.log(await locks.withLock("k", (lock) => DlockPromise.fencedWrite(client, lock, "value", "INCR")))
      await locks.close()
      for (const one of [client, subscriber]) one.disconnect()`
    assert.strictEqual(await compile(full, "valkey", program, { module: "NodeNext", skipLibCheck: true }), "")
    assert.strictEqual(await evaluate(full, "module", program), "OK\n2\n")
  })
}

for (const edition of editions) describe(`the package for Effect ${edition.major}`, () => suite(edition))
