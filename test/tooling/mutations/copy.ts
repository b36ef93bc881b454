/** A copy of the project, in which mistakes can be made and commands run. */
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { text as textOf } from "node:stream/consumers"
import { fileURLToPath } from "node:url"
import { ensureRedisServer } from "../../support/redisServer.js"
import type { Mutation } from "./mutations.js"

const root = fileURLToPath(new URL("../../../", import.meta.url))

export const copy = fs.mkdtempSync(path.join(os.tmpdir(), "mutations-"))

/** A mistake may be an endless loop, or leave a test waiting for ever. The slowest healthy run takes five minutes. */
const timeoutMillis = 900_000

export const prepare = (): void => {
  process.once("exit", () => fs.rmSync(copy, { recursive: true, force: true }))
  // The copy has no `.tools`.
  process.env["REDIS_SERVER"] = ensureRedisServer()
  // Nor has it the history, from which the previous release is built.
  process.env["GIT_DIR"] = execFileSync("git", ["rev-parse", "--absolute-git-dir"], { cwd: root }).toString().trim()
  // The workers of the faults are bundled for both editions, and the tests of the servers use the command line.
  const folders = ["src", "test", "docs", "scripts", "cli", "effect3", "examples"]
  for (const name of [...folders, "package.json", "tsconfig.json", "vitest.config.ts"]) {
    fs.cpSync(path.join(root, name), path.join(copy, name), {
      recursive: true,
      // Of scripts/site and scripts/mutations.
      filter: (source) => path.basename(source) !== "node_modules"
    })
  }
  for (const modules of ["node_modules", "effect3/node_modules", "test/system/clients/packages/node_modules"]) {
    fs.symlinkSync(fs.realpathSync(path.join(root, modules)), path.join(copy, modules))
  }
}

/** In a process group of its own: a run that does not end is killed with all that it has started. */
export const run = async (...args: ReadonlyArray<string>) => {
  const child = spawn(process.execPath, args, { cwd: copy, detached: true, stdio: ["ignore", "pipe", "ignore"] })
  const kill = () => {
    try {
      process.kill(-child.pid!, "SIGKILL")
    } catch {
      // It has ended.
    }
  }
  process.once("exit", kill)
  const timer = setTimeout(kill, timeoutMillis)
  const [[status], stdout] = await Promise.all([once(child, "exit"), textOf(child.stdout)])
  clearTimeout(timer)
  kill()
  process.off("exit", kill)
  return { status, stdout }
}

export const withMutation = async <A>({ file, find, replace }: Mutation, use: () => Promise<A>): Promise<A> => {
  const source = path.join(copy, file)
  const text = fs.readFileSync(source, "utf8")
  fs.writeFileSync(source, text.split(find).join(replace))
  try {
    return await use()
  } finally {
    fs.writeFileSync(source, text)
  }
}
