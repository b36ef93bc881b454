/** Consumer projects outside the repository, so that nothing resolves from its node_modules by accident. */
import { execFile } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { effect, locked } from "./versions.js"

export const root = fileURLToPath(new URL("../..", import.meta.url))
export const workspace = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "effect-dlock-package-")))

export interface Edition {
  readonly major: 3 | 4
  readonly other: 3 | 4
  readonly formats: ReadonlyArray<"module" | "commonjs">
  /** The module with Effect's HTTP. */
  readonly http: string
  /** With their versions. */
  readonly peers: ReadonlyArray<string>
  readonly optionalPeers: ReadonlyArray<string>
  /** Where the repository has the peers, by their names. */
  readonly links: Readonly<Record<string, string>>
  readonly attw: string
  /** The dist-tag that npm sets without `--tag`. */
  readonly tag: string
}

const [ioredis, ioredisFolder] = process.env["IOREDIS"] === "5"
  ? [locked("ioredis5"), "node_modules/ioredis5"]
  : [locked("ioredis"), "node_modules/ioredis"]

export const editions: ReadonlyArray<Edition> = [
  {
    major: 4,
    other: 3,
    formats: ["module"],
    http: "effect/http",
    peers: [effect[4], ioredis],
    optionalPeers: [],
    links: { effect: "node_modules/effect", ioredis: ioredisFolder },
    attw: "esm-only",
    tag: "latest"
  },
  {
    major: 3,
    other: 4,
    formats: ["module", "commonjs"],
    http: "@effect/platform",
    peers: [effect[3], ioredis],
    optionalPeers: ["@effect/platform"],
    links: {
      "@effect/platform": "effect3/node_modules/@effect/platform",
      effect: "effect3/node_modules/effect",
      ioredis: ioredisFolder
    },
    attw: "strict",
    tag: "effect3"
  }
]

/** Returns what the command prints. Throws with all its output when it fails. */
export const run = async (cwd: string, command: string, ...args: ReadonlyArray<string>): Promise<string> => {
  try {
    // Under `npm run -s`, npm and pnpm would say nothing.
    const env = { ...process.env, npm_config_loglevel: undefined }
    const child = promisify(execFile)(command, args, { cwd, env, encoding: "utf8", maxBuffer: 2 ** 26 })
    child.child.stdin?.end()
    return (await child).stdout
  } catch (error) {
    const { stderr, stdout } = error as { readonly stderr: string; readonly stdout: string }
    throw new Error(`${command} ${args.join(" ")}\n${stdout}${stderr}`, { cause: error })
  }
}

/** The error of a command that should fail. */
export const failure = (running: Promise<string>): Promise<string> =>
  running.then((printed) => `It worked, and printed ${printed}`, String)

export const bin = (name: string): string => path.join(root, "node_modules", ".bin", name)

export const evaluate = (cwd: string, type: "module" | "commonjs", code: string, ...args: ReadonlyArray<string>) =>
  run(cwd, process.execPath, `--input-type=${type}`, "--eval", code, ...args)

export const project = (name: string): string => {
  const folder = path.join(workspace, name)
  fs.mkdirSync(folder)
  fs.writeFileSync(path.join(folder, "package.json"), JSON.stringify({ private: true, type: "module" }))
  return folder
}

/** A project that has the built package beside links to the peers of the repository: made at once, without npm. */
export const link = ({ links, major }: Edition): string => {
  const folder = project(`linked-${major}`)
  const modules = path.join(folder, "node_modules")
  fs.cpSync(path.join(root, "dist", `effect${major}`), path.join(modules, "effect-dlock"), { recursive: true })
  for (const [name, target] of Object.entries(links)) {
    fs.mkdirSync(path.dirname(path.join(modules, name)), { recursive: true })
    fs.symlinkSync(path.join(root, target), path.join(modules, name), "junction")
  }
  return folder
}

export const filesIn = (folder: string, end: RegExp): ReadonlyArray<string> =>
  fs.readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((file) => end.test(file)).map((file) => path.join(folder, file))

export const declarationsIn = (folder: string) => filesIn(folder, /\.d\.c?ts$/)
