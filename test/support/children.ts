/**
 * Manages the child processes of tests, the demo and benchmarks. No child outlives its parent, unless the parent is
 * killed with SIGKILL. A frozen child has stopped by the time the call returns.
 */
import type { ChildProcess } from "node:child_process"
import * as fs from "node:fs"

const cleanups = new Set<() => void>()
const signals: ReadonlyArray<NodeJS.Signals> = ["SIGINT", "SIGTERM", "SIGHUP"]

const cleanUp = () => {
  for (const cleanup of [...cleanups].reverse()) {
    try {
      cleanup()
    } catch {
      // The other cleanups must still run, and the process is too close to its exit to report the error.
    }
  }
}

// Without a listener, a signal ends the process with no "exit" event. If another listener exists, that one decides.
const onSignal = (signal: NodeJS.Signals) => {
  if (process.listenerCount(signal) > 1) return
  cleanUp()
  process.off(signal, onSignal)
  process.kill(process.pid, signal)
}

/** Runs a synchronous cleanup when this process ends, newest first. Returns a function that unregisters it. */
export const onProcessEnd = (cleanup: () => void): () => void => {
  if (cleanups.size === 0) {
    process.prependListener("exit", cleanUp) // first, because the listener of vitest exits immediately
    process.on("disconnect", cleanUp) // fires in a vitest worker whose parent has died
    for (const signal of signals) process.on(signal, onSignal)
  }
  cleanups.add(cleanup)
  return () => {
    if (!cleanups.delete(cleanup) || cleanups.size > 0) return
    process.off("exit", cleanUp)
    process.off("disconnect", cleanUp)
    for (const signal of signals) process.off(signal, onSignal)
  }
}

/** Kills the child when this process ends. Leaves no listener behind once the child has exited. */
export const killOnExit = (child: ChildProcess): void => {
  const forget = onProcessEnd(() => child.kill("SIGKILL"))
  child.once("exit", forget)
  child.once("error", forget)
}

/** Whether the child has been started and has not exited. */
export const isAlive = (child: ChildProcess): boolean =>
  child.pid !== undefined && child.exitCode === null && child.signalCode === null

/** The state letter of a process in /proc, `undefined` where there is no /proc. */
const stateOf = (pid: number): string | undefined => {
  try {
    const stat = fs.readFileSync(`/proc/${pid}/stat`, "latin1")
    return stat[stat.lastIndexOf(")") + 2]
  } catch {
    return undefined
  }
}

/** Stops a process with SIGSTOP. On Linux it has stopped when this returns: a signal takes effect a moment later. */
export const freezeProcess = (pid: number): void => {
  process.kill(pid, "SIGSTOP")
  const deadline = Date.now() + 2000
  for (let state = stateOf(pid); state !== undefined && state !== "T" && state !== "Z"; state = stateOf(pid)) {
    if (Date.now() > deadline) throw new Error(`Process ${pid} did not stop: its state is ${state}`)
  }
}

/** Resumes a stopped process. Ignores a process that has already ended. */
export const thawProcess = (pid: number): void => {
  if (stateOf(pid) !== undefined) process.kill(pid, "SIGCONT")
}
