/**
 * The processes of a command. Their session and its first process group have the id of the first process. `timeout` and
 * shells with job control start more groups, which can be found only on Linux.
 */
import * as fs from "node:fs"

export interface Session {
  readonly id: number
  /** When the first process started, in clock ticks since boot. A later process with the same id has another value. */
  readonly startedAt: string | null
}

export interface Member {
  readonly pid: number
  readonly name: string
  readonly parent: number
  readonly group: number
  readonly session: number
  readonly startedAt: string | null
  readonly runs: boolean
}

/**
 * How long to repeat SIGKILL, which misses a group that starts at the same moment. There is a limit because a process
 * can belong to another user, or hang in the kernel.
 */
export const killingMillis = 1000

/** Reads what Linux reports about a process. `undefined` for a process that has ended, and on other systems. */
const readProcess = (pid: number | string): Member | undefined => {
  try {
    const stat = fs.readFileSync(`/proc/${pid}/stat`, "latin1")
    // The name of the program comes first and can contain any character.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ")
    const [state = "", parent, group, session, , , , , , , , , , , , , , threads] = fields
    return {
      pid: Number(pid),
      name: stat.slice(stat.indexOf("(") + 1, stat.lastIndexOf(")")),
      parent: Number(parent),
      group: Number(group),
      session: Number(session),
      startedAt: fields[19] ?? null,
      // The first thread can end before the others.
      runs: !"ZX".includes(state) || Number(threads) > 1
    }
  } catch {
    return undefined
  }
}

export const sessionOf = (pid: number): Session => ({ id: pid, startedAt: readProcess(pid)?.startedAt ?? null })

/** Newest first, because the command's processes are recent. */
const listProcesses = (): ReadonlyArray<string> => {
  try {
    return fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name)).reverse()
  } catch {
    return []
  }
}

/** Lists the processes twice, because one can start a child and end while the first list is being read. */
function* scan({ id }: Session) {
  const seen = new Set<string>()
  for (let pass = 0; pass < 2; pass++) {
    for (const pid of listProcesses().filter((pid) => !seen.has(pid))) {
      seen.add(pid)
      const member = readProcess(pid)
      if (member?.session === id) yield member
    }
  }
}

/** The system reuses an id only after all processes of the session have ended. */
const isIdReused = ({ id, startedAt }: Session): boolean => {
  const started = readProcess(id)?.startedAt
  return started !== undefined && startedAt !== null && started !== startedAt
}

/** Returns whether the group exists, even if it has only zombies. 0 sends no signal. */
export const signalGroup = (group: number, signal: NodeJS.Signals | 0): boolean => {
  try {
    return process.kill(-group, signal)
  } catch (error) {
    return !(error instanceof Error && "code" in error && error.code === "ESRCH")
  }
}

/** What the last scan of each session found. On a busy host, a scan blocks for long enough to delay a renewal. */
const lastSeen = new WeakMap<Session, ReadonlyArray<Member>>()

/** No process can join a session, so one that was found empty stays empty. */
const emptied = new WeakSet<Session>()

const hasEnded = (session: Session): boolean => emptied.has(session) || isIdReused(session)

/** Scans for the visible processes of the session. `undefined` if it has ended, or has only zombies. */
export const membersOf = (session: Session): ReadonlyArray<Member> | undefined => {
  if (hasEnded(session)) return undefined
  const members = Array.from(scan(session))
  lastSeen.set(session, members)
  if (members.some(({ runs }) => runs)) return members
  // macOS has no /proc, and Linux can hide the processes of other users.
  if (!members.some(({ group }) => group === session.id) && signalGroup(session.id, 0)) return members
  emptied.add(session)
  return undefined
}

/** Whether the process still runs in the same session. */
export const stillRuns = ({ pid, session, startedAt }: Member): boolean => {
  const now = readProcess(pid)
  return now?.session === session && now.startedAt === startedAt && now.runs
}

/** Sends the signal once to each process group of the session. */
export const signalSession = (session: Session, signal: NodeJS.Signals): void => {
  if (hasEnded(session)) return
  // SIGKILL cannot wait for the search. Other signals must, or they would also hit the steps that their handlers start.
  if (signal === "SIGKILL") signalGroup(session.id, signal)
  const groups = new Set([session.id, ...(membersOf(session) ?? []).map(({ group }) => group)])
  for (const group of groups) signalGroup(group, signal)
}

/** Whether any process of the session still runs. It scans only when all that it knows of have ended. */
export const isRunning = (session: Session): boolean =>
  lastSeen.get(session)?.some(stillRuns) === true || membersOf(session) !== undefined
