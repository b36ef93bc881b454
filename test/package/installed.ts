/** Projects where npm and pnpm have installed a packed edition. */
import * as fs from "node:fs"
import * as path from "node:path"
import type { Edition } from "./consumers.js"
import { bin, declarationsIn, failure, project, root, run, workspace } from "./consumers.js"
import { effect, locked } from "./versions.js"

export const npm = (cwd: string, ...args: ReadonlyArray<string>) =>
  run(cwd, "npm", "install", "--no-audit", "--no-fund", "--loglevel=error", ...args)

/** Takes half as long as npm. It fails on the optional native modules of Effect 3, unless told to skip their builds. */
export const pnpm = (cwd: string, ...args: ReadonlyArray<string>) =>
  run(cwd, bin("pnpm"), "add", "--no-color", "--ignore-scripts", ...args)

/** Packs a folder as it is, and returns the path of the file. */
export const pack = async (folder: string): Promise<string> => {
  const options = [
    "--silent",
    "--ignore-scripts",
    "--pack-destination",
    fs.mkdtempSync(path.join(workspace, "packed-"))
  ]
  const name = await run(root, "npm", "pack", ...options, folder)
  return path.join(options.at(-1)!, name.trim())
}

type Programs = Readonly<Record<string, string>>

/**
 * Compiles the programs where the package is installed, with TypeScript 6. Checks them and all declarations with
 * TypeScript 7, which takes a seventh of the time. Returns the errors.
 */
const compile = async (folder: string, programs: Programs): Promise<string> => {
  for (const [name, text] of Object.entries(programs)) fs.writeFileSync(path.join(folder, name), text)
  const compilerOptions = {
    strict: true,
    exactOptionalPropertyTypes: true,
    skipLibCheck: true,
    target: "ES2022",
    module: "NodeNext",
    types: ["node"]
  }
  const files = Object.keys(programs)
  const all = {
    extends: "./tsconfig.json",
    compilerOptions: { skipLibCheck: false, noEmit: true },
    files: [...files, ...declarationsIn(path.join(folder, "node_modules", "effect-dlock"))]
  }
  fs.writeFileSync(path.join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, files }))
  fs.writeFileSync(path.join(folder, "tsconfig.all.json"), JSON.stringify(all))
  const errors = await Promise.all([
    run(folder, bin("tsc"), "--project", folder).then(() => "", String),
    run(folder, process.execPath, path.join(root, "node_modules/typescript7/bin/tsc"), "--project", "tsconfig.all.json")
      .then(() => "", String)
  ])
  return errors.join("")
}

export interface Installed {
  readonly tarball: string
  readonly npm: string
  readonly pnpm: string
  readonly compileErrors: string
  /** The projects with the other major of Effect, installed by pnpm and by npm with `--legacy-peer-deps`. */
  readonly wrong: ReadonlyArray<string>
  /** The error of npm without that option. */
  readonly refusal: string
  /** The warning of pnpm, which installs it all the same. */
  readonly warning: string
}

export const install = async (edition: Edition, programs: Programs): Promise<Installed> => {
  const { major, optionalPeers, other, peers } = edition
  const tarball = await pack(`./dist/effect${major}`)
  const byNpm = project(`npm-${major}`)
  const byPnpm = project(`pnpm-${major}`)
  const wrongByNpm = project(`wrong-npm-${major}`)
  const wrongByPnpm = project(`wrong-pnpm-${major}`)
  const wrong = [tarball, effect[other], peers.at(-1)!]
  // One after the other: tests that keep time may run beside them.
  await npm(byNpm, tarball, ...peers, ...optionalPeers.map((name) => locked(name, "effect3")), locked("@types/node"))
  const compileErrors = await compile(byNpm, programs)
  await pnpm(byPnpm, tarball, ...peers)
  const refusal = await failure(npm(wrongByNpm, ...wrong))
  await npm(wrongByNpm, "--legacy-peer-deps", ...wrong)
  const warning = await pnpm(wrongByPnpm, ...wrong)
  return { tarball, npm: byNpm, pnpm: byPnpm, compileErrors, wrong: [wrongByNpm, wrongByPnpm], refusal, warning }
}

/** README's programs, on that server. */
export const readmePrograms = (url: string): ReadonlyArray<string> =>
  [...fs.readFileSync(path.join(root, "README.md"), "utf8").matchAll(/```ts\n([^]*?)```/g)].map(([, block = ""]) => {
    if (!block.includes("redis://localhost:6379")) throw new Error(`README has no address to replace in:\n${block}`)
    return block.replace("redis://localhost:6379", url)
  })
