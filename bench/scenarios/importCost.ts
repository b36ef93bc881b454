/** The cost of an import: time in a fresh process, and bytes in a bundle. */
import { execFileSync } from "node:child_process"
import { fileURLToPath } from "node:url"
import { gzipSync } from "node:zlib"
import { build, built } from "../support/built.js"
import { folderOf, loadPeer } from "../support/peers.js"
import type { Section } from "../support/report.js"
import { format, formatAll, judge } from "../support/report.js"

interface Esbuild {
  readonly build: (
    options: object
  ) => Promise<{ readonly outputFiles: ReadonlyArray<{ readonly contents: Uint8Array }> }>
}

const root = new URL("../../", import.meta.url)

interface Program {
  readonly name: string
  /** The folder in which Node looks up the names of packages. */
  readonly cwd: string
  readonly module: string
  readonly others: ReadonlyArray<string>
}

/** Measures how many milliseconds the module adds to a program that has already imported the others. */
const addedBy = ({ cwd, module, others }: Program): number => {
  const program = `${others.map((other) => `import ${JSON.stringify(other)}`).join("\n")}
    const startedAt = performance.now()
    await import(${JSON.stringify(module)})
    console.log(performance.now() - startedAt)`
  return Number(execFileSync(process.execPath, ["--input-type=module", "--eval", program], { cwd }))
}

/** Measures the KB, minified and gzipped, of these exports of the module, without its peers. */
const sizeOf = async (names: string): Promise<number> => {
  const esbuild = await loadPeer<Esbuild>("esbuild")
  const { outputFiles: [file] } = await esbuild.build({
    stdin: {
      contents: `export ${names} from ${JSON.stringify(fileURLToPath(built))}`,
      resolveDir: fileURLToPath(root)
    },
    bundle: true,
    minify: true,
    write: false,
    format: "esm",
    platform: "node",
    external: ["effect", "effect/*", "@effect/*", "ioredis", "ioredis/*"]
  })
  return gzipSync(file!.contents).length / 1024
}

const cwd = fileURLToPath(root)
const peers = folderOf("peers")
const programs: ReadonlyArray<Program> = [
  {
    name: "**effect-dlock/Dlock**, beside `effect` and `ioredis`",
    cwd,
    module: built.href,
    others: ["effect", "ioredis"]
  },
  {
    name: "**effect-dlock/Dlock**, beside `effect/Effect` and `ioredis`",
    cwd,
    module: built.href,
    others: ["effect/Effect", "ioredis"]
  },
  {
    name: "effect-distributed-lock, beside `effect` and `ioredis`",
    cwd: peers,
    module: "effect-distributed-lock",
    others: ["effect", "ioredis"]
  },
  { name: "redis-semaphore, beside `ioredis`", cwd: peers, module: "redis-semaphore", others: ["ioredis"] },
  { name: "redlock 5, beside `ioredis`", cwd: peers, module: "@sesamecare-oss/redlock", others: ["ioredis"] },
  { name: "redlock-universal, beside `ioredis`", cwd: peers, module: "redlock-universal", others: ["ioredis"] },
  { name: "dlock 12, beside `ioredis` 4", cwd: folderOf("dlock12"), module: "dlock", others: ["ioredis"] }
]

export const importCost = async (quick: boolean): Promise<Section> => {
  build()
  const times = programs.map((): Array<number> => [])
  for (let round = 0; round < (quick ? 3 : 9); round++) {
    for (const [index, program] of programs.entries()) times[index]!.push(addedBy(program))
  }
  const [lock, all] = [await sizeOf("{ withLock, layerRedis }"), await sizeOf("*")]
  return {
    title: "What an import costs",
    header: ["", "ms it adds", "KB minified and gzipped: `withLock` and `layerRedis`", "KB: all of `Dlock`"],
    rows: programs.map(({ name }, index) => [
      name,
      formatAll(times[index]!),
      index === 0 ? format(lock) : "–",
      index === 0 ? format(all) : "–"
    ]),
    verdicts: [
      judge({ what: "ms it adds", atMost: 15 }, times[0]!),
      judge({ what: "KB of a tree-shaken core", atMost: 15 }, [lock])
    ],
    notes: "Fresh processes in turns, the built package. Bundled by esbuild, without effect and ioredis. " +
      "Why the core is more than 15 KB: docs/protocol.md."
  }
}
