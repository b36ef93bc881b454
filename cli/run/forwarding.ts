/**
 * Forwards the signals of `dlock run` to its command. A supervisor gives each child a process group and decides when to
 * signal it, so most signals must not go past the first group.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Member, Session } from "./session.js"
import { membersOf, signalGroup, signalSession, stillRuns } from "./session.js"

const forAllGroups: ReadonlyArray<NodeJS.Signals> = ["SIGINT", "SIGCONT", "SIGWINCH"]
/** `timeout` passes these on to its step. */
const forSteps: ReadonlyArray<NodeJS.Signals> = ["SIGTERM", "SIGHUP", "SIGQUIT"]
const forwarded: ReadonlyArray<NodeJS.Signals> = [...forAllGroups, ...forSteps, "SIGUSR1", "SIGUSR2"]

/** Some systems install the GNU tools with a prefix. */
const timeoutName = /^(g|gnu)?timeout$/

const orphanPollMillis = 50

/** One signal on its way to the groups that existed when it came. Each gets it at most once. */
class Delivery {
  private readonly signal: NodeJS.Signals
  private readonly members: ReadonlyArray<Member>
  /** The groups that do not have the signal yet, each with the processes that started it. */
  private readonly pending = new Map<number, ReadonlyArray<Member>>()

  constructor(signal: NodeJS.Signals, members: ReadonlyArray<Member>) {
    this.signal = signal
    this.members = members
    const byPid = new Map(members.map((member) => [member.pid, member]))
    for (const member of members) {
      const known = this.pending.get(member.group) ?? []
      const parent = byPid.get(member.parent)
      this.pending.set(member.group, parent === undefined || parent.group === member.group ? known : [...known, parent])
    }
  }

  /** Includes the group's steps under `timeout`, because a shell does not signal them and defers its trap for them. */
  toGroup(group: number): void {
    this.pending.delete(group)
    signalGroup(group, this.signal)
    if (!forSteps.includes(this.signal)) return
    for (const step of this.members.filter(({ name, group, pid }) => timeoutName.test(name) && pid === group)) {
      if (this.pending.get(step.group)?.some((parent) => parent.group === group)) this.toGroup(step.group)
    }
  }

  /** Signals the groups that have no parent left to do it. */
  toOrphans(): void {
    for (const [group, parents] of this.pending) {
      // A group that has ended is forgotten, because its id can be reused.
      if (!signalGroup(group, 0)) this.pending.delete(group)
      else if (!parents.some(stillRuns)) this.toGroup(group)
    }
  }
}

interface Forwarding {
  readonly onSignal: (signal: NodeJS.Signals) => void
  /** Whether the whole session has had SIGTERM for another reason, so that orphans need none. */
  readonly isEnding: () => boolean
}

let isForwarding = false

/** Counting listeners would not do, because a preloaded module can add its own at any time. */
export const forwardsSignals = (): boolean => isForwarding

export const forwardSignals = (
  session: Session,
  { isEnding, onSignal }: Forwarding
): Effect.Effect<void, never, Scope.Scope> => {
  let orphanTimer: NodeJS.Timeout | undefined
  const forward = (signal: NodeJS.Signals) => {
    onSignal(signal)
    if (forAllGroups.includes(signal)) return signalSession(session, signal)
    const members = membersOf(session)
    if (members === undefined) return
    const delivery = new Delivery(signal, members)
    delivery.toGroup(session.id)
    if (signal !== "SIGTERM") return
    clearInterval(orphanTimer)
    orphanTimer = setInterval(() => {
      if (!isEnding()) delivery.toOrphans()
    }, orphanPollMillis)
  }
  return Effect.acquireRelease(
    Effect.sync(() => {
      isForwarding = true
      forwarded.forEach((signal) => process.on(signal, forward))
    }),
    () =>
      Effect.sync(() => {
        isForwarding = false
        clearInterval(orphanTimer)
        forwarded.forEach((signal) => process.off(signal, forward))
      })
  )
}
