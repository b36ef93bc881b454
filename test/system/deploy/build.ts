/** Bundles an example with the work of work.ts in place of its stand-ins. Its locking and its shutdown stay as they are. */
import type { BuildOptions, Plugin } from "esbuild"
import { build } from "esbuild"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { expect, onTestFinished } from "vitest"

const root = fileURLToPath(new URL("../../../", import.meta.url))
const work = fileURLToPath(new URL("work.ts", import.meta.url))

/** Each stand-in, and the code that replaces it. */
type Edits = Readonly<Record<string, string>>

const schedule: Edits = { "\"0 3 * * *\"": "process.env.SCHEDULE" }

const promiseCron = (log: string): Edits => ({
  ...schedule,
  [`() => ${log}("cleaning up")`]: "({ signal }) => work.cronJob(signal)"
})

const promiseCharge: Edits = {
  "post(\"charges\", request.params.id, request.body, signal)": "work.charge(request.params.id, signal)"
}

const closeDatabase: Edits = { "// Close your database here.": "await work.closeDatabase()" }

const effectCharge = "Effect.promise((signal) => work.charge(customer, signal))"

const effectCron: Edits = {
  ...schedule,
  "Effect.log(\"cleaning up\")":
    "Effect.acquireUseRelease(Effect.sync(work.startCronJob), () => Effect.never, (stop) => Effect.promise(stop))"
}

const effectDatabase = (layer: string): Edits => ({
  "// Provide your database's layer here, so that it closes last.":
    `Layer.provide(Layer.${layer}(Effect.addFinalizer(() => Effect.promise(work.closeDatabase)))),`,
  "{ port: ": "{ host: Config.succeed(\"127.0.0.1\"), port: "
})

const effectWebSocket: Edits = {
  "import { Config,": "import { HttpServerRequest } from \"effect/http\"\nimport { Stream, Config,",
  "  EndKeepAlive,": `$& HttpRouter.add("GET", "/chat", Stream.never.pipe(
    Stream.pipeThroughChannel(HttpServerRequest.upgradeChannel()), Stream.runDrain, Effect.as(HttpServerResponse.empty())
  )),`
}

/** The edits of each file of a program. The first file is its entry. */
const programs = {
  effect: {
    "examples/server.ts": { ...effectDatabase("effectDiscard"), ...effectWebSocket },
    "examples/shop.ts": { ...effectCron, "slowly({ charged: customer })": effectCharge }
  },
  effect3: {
    "test/package/services/effect3/server.ts": { ...effectCron, ...effectDatabase("scopedDiscard") },
    "docs/web-servers.md": {
      "Effect.log(\"charging\")": `(customer) => ${effectCharge}`,
      "\"customer:42\"": "`customer:${customer}`"
    }
  },
  express: {
    "examples/express.ts": {
      ...promiseCron("console.log"),
      ...promiseCharge,
      ...closeDatabase,
      "?? 3000)": "?? 3000, \"127.0.0.1\")\nwork.acceptWebSockets(server)"
    }
  },
  fastify: {
    "examples/fastify.ts": {
      ...promiseCron("app.log.info"),
      ...promiseCharge,
      "collectDefaultMetrics()": "$&\nwork.acceptWebSockets(app.server)",
      // Without `await`, Fastify loads the plugin later, which is the harder case.
      "// Register your database's plugin here.":
        "app.register(async (plugin) => void plugin.addHook(\"onClose\", work.closeDatabase))"
    }
  },
  nest: {
    "test/package/services/nest/src/main.ts": {
      ...promiseCron("console.log"),
      ...closeDatabase,
      "onModuleDestroy()": "async onModuleDestroy()",
      "post(\"charges\", id, order, signal)": "work.charge(id, signal)",
      "post(\"invoices\", id, {}, signal)": "work.charge(id, signal)",
      "await app.listen(": "work.acceptWebSockets(app.getHttpServer())\n$&",
      "./nestShutdown.js": path.join(root, "examples/nestShutdown.ts")
    }
  }
} satisfies Record<string, Record<string, Edits>>

export type Program = keyof typeof programs

/** The code of a page is its listing for Effect 3. */
const codeOf = (file: string): string => {
  const text = fs.readFileSync(file, "utf8")
  return file.endsWith(".md") ? /^```ts effect3\n(.*?)^```$/ms.exec(text)?.[1] ?? "" : text
}

const editing = (files: Readonly<Record<string, Edits>>): Plugin => ({
  name: "editing",
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.(ts|md)$/ }, ({ path: file }) => {
      const edits = files[path.relative(root, file)]
      if (edits === undefined) return undefined
      const edited = Object.entries(edits).reduce((code, [from, to]) => {
        expect(code).toContain(from)
        return code.replace(from, to)
      }, codeOf(file))
      return { contents: `import * as work from ${JSON.stringify(work)}\n${edited}`, loader: "ts" }
    })
})

const bundle = async (program: Program, outfile: string, { plugins = [], ...options }: BuildOptions) => {
  const files = programs[program]
  await build({
    entryPoints: [path.join(root, Object.keys(files)[0]!)],
    outfile,
    bundle: true,
    platform: "node",
    target: "node26",
    packages: "external",
    plugins: [editing(files), ...plugins],
    logLevel: "warning",
    ...options
  })
  return outfile
}

/** The stand-in of test/support has no graceful shutdown. */
const realPlatform: Plugin = {
  name: "platform",
  setup: ({ onResolve }) =>
    onResolve({ filter: /^@effect\/platform-node$/ }, () => ({
      path: path.join(root, "test/system/clients/packages/node_modules/@effect/platform-node/dist/index.js"),
      external: true
    }))
}

/** Builds a program on the library's sources and the repository's packages. Returns its file. */
export const onSources = (program: Program): Promise<string> => {
  const folder = path.join(root, `test/system/faults/.build/deploy-${process.pid}`)
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }))
  return bundle(program, path.join(folder, `${program}.mjs`), { format: "esm", plugins: [realPlatform] })
}

/** Builds a program for a project that has installed the library and all other packages. Returns its file. */
export const inProject = (program: Program, folder: string): Promise<string> =>
  bundle(program, path.join(folder, `${program}.cjs`), {
    format: "cjs",
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } }
  })
