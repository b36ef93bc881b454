/** The processes of a command. Their process group has the id of the first one. */
import * as fs from "node:fs"

export interface ProcessGroup {
  readonly id: number
  /** When the first process started, in clock ticks since boot. A later process with the same id has another value. */
  readonly startedAt: string | null
}

/** Reads what Linux reports about a process. `undefined` for a process that has ended, and on other systems. */
const readProcess = (pid: number | string) => {
  try {
    const stat = fs.readFileSync(`/proc/${pid}/stat`, "latin1")
    // The name of the program comes first and can contain any character.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ")
    const [state = "", , group, , , , , , , , , , , , , , , threads] = fields
    // The first thread can end before the others.
    return { group: Number(group), startedAt: fields[19] ?? null, runs: !"ZX".includes(state) || Number(threads) > 1 }
  } catch {
    return undefined
  }
}

export const groupOf = (pid: number): ProcessGroup => ({ id: pid, startedAt: readProcess(pid)?.startedAt ?? null })

/**
 * Whether the group contains only zombies. On Linux, signalling such a group succeeds as if it were running.
 */
const hasOnlyZombies = (id: number): boolean => {
  try {
    // Newest first, because the command's processes are recent.
    const pids = fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name)).reverse()
    let dead = 0
    for (const pid of pids) {
      const process = readProcess(pid)
      if (process?.group !== id) continue
      if (process.runs) return false
      dead++
    }
    // Processes of other users can be hidden.
    return dead > 0
  } catch {
    return false
  }
}

/** Sends a signal to all processes of the group. 0 sends none. Returns whether one of them still runs. */
export const signalGroup = ({ id, startedAt }: ProcessGroup, signal: NodeJS.Signals | 0): boolean => {
  const started = readProcess(id)?.startedAt
  // The system reuses an id only after all processes of the group have ended.
  if (started !== undefined && startedAt !== null && started !== startedAt) return false
  try {
    process.kill(-id, signal)
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ESRCH") return false
  }
  return !hasOnlyZombies(id)
}
