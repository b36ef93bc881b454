/** Starts real PostgreSQL servers on free ports of 127.0.0.1. Their files are in a temporary folder. */
import { execFile, execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { promisify } from "node:util"
import { isAlive, onProcessEnd } from "./children.js"
import { longLimit } from "./longLimit.js"
import { freePort } from "./redisServer.js"
import { ensureTool, isUnpacked } from "./tools.js"
import { waitFor } from "./until.js"

export interface Postgres {
  readonly url: string
  /** A streaming replica, if one was asked for. */
  readonly replicaUrl: string | undefined
  /** Ends the servers with their sessions, and removes their files. */
  readonly stop: () => Promise<void>
}

/** Who runs the servers, if not the user of this process. PostgreSQL refuses to run as root. */
const findOwner = (): { readonly uid: number; readonly gid: number } | undefined => {
  if (process.getuid?.() !== 0) return undefined
  const id = (flag: string) => Number(execFileSync("id", [flag, "nobody"], { encoding: "utf8" }))
  return { uid: id("-u"), gid: id("-g") }
}

const findPrograms = (folder: string, hasOtherOwner: boolean): Record<"initdb" | "postgres", string> => {
  const found = ensureTool("postgres")
  if (!isUnpacked(found)) return { initdb: path.join(path.dirname(fs.realpathSync(found)), "initdb"), postgres: found }
  if (!hasOtherOwner) return { initdb: found, postgres: found }
  // The checkout can be in a folder that only root may enter.
  const copy = path.join(folder, "programs")
  fs.cpSync(path.dirname(found), copy, { recursive: true, verbatimSymlinks: true })
  const launcher = path.join(copy, path.basename(found))
  return { initdb: launcher, postgres: launcher }
}

/** Starts an empty server that trusts the user `app`, and waits until it accepts connections. */
export const startPostgres = async ({ replica = false } = {}): Promise<Postgres> => {
  const owner = findOwner()
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-postgres-"))
  const removeFolder = () => fs.rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  const forgetFolder = onProcessEnd(removeFolder)
  const stops: Array<() => Promise<unknown>> = []
  const stop = async () => {
    await Promise.all(stops.map((stop) => stop()))
    forgetFolder()
    removeFolder()
  }

  try {
    if (owner !== undefined) fs.chownSync(folder, owner.uid, owner.gid)
    const programs = findPrograms(folder, owner !== undefined)
    // The C locale exists everywhere, and keeps the server's messages in English.
    const optionsOf = (program: string) => ({
      ...owner,
      cwd: folder,
      env: { PATH: process.env["PATH"], LC_ALL: "C", POSTGRES_PROGRAM: program }
    })
    const run = (program: string, ...args: ReadonlyArray<string>) =>
      promisify(execFile)(program, args, optionsOf(program === programs.initdb ? "initdb" : program))

    const launch = async (data: string, ...extra: ReadonlyArray<string>): Promise<string> => {
      const port = await freePort()
      const settings = [`port=${port}`, "listen_addresses=127.0.0.1", "unix_socket_directories=", "fsync=off", ...extra]
      const child = spawn(programs.postgres, ["-D", data, ...settings.flatMap((setting) => ["-c", setting])], {
        ...optionsOf("postgres"),
        stdio: ["ignore", "ignore", "pipe"]
      })
      let output = ""
      child.stderr.on("data", (chunk: Buffer) => {
        output = (output + chunk.toString()).slice(-8192)
      })
      const closed = once(child, "close").catch((cause: unknown) => {
        output += String(cause)
      })
      // SIGKILL would leave the processes of the sessions and the shared memory behind.
      const quit = () => child.kill("SIGQUIT")
      void closed.then(onProcessEnd(quit))
      stops.push(() => {
        quit()
        return closed
      })
      await waitFor(() => output.includes("ready to accept") || !isAlive(child), longLimit)
      if (isAlive(child)) return `postgres://app@127.0.0.1:${port}/postgres`
      await closed
      throw new Error(`${programs.postgres} did not start:\n${output}`)
    }

    await run(programs.initdb, "--pgdata=primary", "--username=app", "--auth=trust", "--encoding=UTF8", "--no-sync")
    if (replica) {
      // A copy of a server that has not run yet is a valid backup.
      await run("cp", "-Rp", "primary", "replica")
      await run("touch", "replica/standby.signal")
    }
    const url = await launch("primary")
    return { url, replicaUrl: replica ? await launch("replica", `primary_conninfo=${url}`) : undefined, stop }
  } catch (error) {
    await stop()
    throw error
  }
}
