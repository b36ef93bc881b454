/** Runs `dlock` as a process, with commands that record when they run. */
import { assert } from "@effect/vitest"
import { spawn } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { inject, onTestFinished } from "vitest"
import { isAlive, killOnExit } from "../../support/children.js"

export interface Ended {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

export interface Cli {
  readonly pid: number
  readonly kill: (signal: NodeJS.Signals) => void
  /** The first chunk of its stdout. */
  readonly printed: Promise<string>
  readonly ended: Promise<Ended>
}

interface CliOptions {
  readonly env?: Readonly<Record<string, string>>
  readonly input?: string
  /** The program. Defaults to the one that all tests share. */
  readonly file?: string
}

/** Starts `dlock` with the url in `REDIS_URL`. It inherits only `PATH` from this process. */
export const startCli = (
  url: string | undefined,
  args: ReadonlyArray<string>,
  { env = {}, file = inject("cli"), input = "" }: CliOptions = {}
): Cli => {
  const child = spawn(process.execPath, [file, ...args], {
    env: { PATH: process.env["PATH"], NO_COLOR: "1", ...(url !== undefined && { REDIS_URL: url }), ...env }
  })
  killOnExit(child)
  onTestFinished(() => void (isAlive(child) && child.kill("SIGKILL")))
  child.stdin.end(input)
  const printed = { stdout: "", stderr: "" }
  for (const name of ["stdout", "stderr"] as const) {
    child[name].setEncoding("utf8").on("data", (text: string) => {
      printed[name] += text
    })
  }
  const first = new Promise<string>((resolve) => void child.stdout.once("data", resolve))
  const ended = new Promise<Ended>((resolve) => {
    child.once("close", (code) => resolve({ code, ...printed }))
  })
  return { pid: child.pid!, kill: (signal) => void child.kill(signal), printed: first, ended }
}

export const runCli = (...args: Parameters<typeof startCli>): Promise<Ended> => startCli(...args).ended

/** Reads the children of a process from /proc. */
const childrenOf = (pid: number): ReadonlyArray<number> =>
  fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean).map(Number)

export const watchdogOf = ({ pid }: Pick<Cli, "pid">): number => {
  const isWatchdog = (pid: number) => fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("--watchdog")
  const watchdog = childrenOf(pid).find(isWatchdog)
  assert(watchdog !== undefined)
  return watchdog
}

export interface Journal {
  readonly file: string
  /** What has been written so far. */
  readonly lines: () => ReadonlyArray<string>
}

export const makeJournal = (): Journal => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-journal-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }))
  const file = path.join(folder, "journal")
  fs.writeFileSync(file, "")
  return { file, lines: () => fs.readFileSync(file, "utf8").split("\n").slice(0, -1) }
}

/** A command that writes its fencing token continuously, and ignores SIGTERM. */
export const stubbornWriter = ({ file }: Journal): ReadonlyArray<string> => [
  "sh",
  "-c",
  `trap "" TERM; while :; do echo "$DLOCK_FENCING_TOKEN" >> "$0"; sleep 0.005; done`,
  file
]

/** The rules of the read-only user in docs/cli.md. */
export const viewerRules = (password: string): ReadonlyArray<string> => {
  const document = fs.readFileSync(new URL("../../../docs/cli.md", import.meta.url), "utf8")
  const [, , , ...rules] = /^ACL SETUSER viewer .*?(?=^```)/ms.exec(document)![0].trim().split(/\s+/)
  return rules.map((rule) => rule.replace(/^>.*/, `>${password}`))
}
