/**
 * One place, the servers that follow each other there, and two processes that run the shipped machine and scripts. A
 * process that makes no move is frozen. The longest grace lasts two ticks, and each incident takes one.
 */
import type { Input, Policy, State } from "../../../../src/internal/redis/grace/graceMachine.js"
import * as Machine from "../../../../src/internal/redis/grace/graceMachine.js"
import type { Age } from "../../../../src/internal/redis/lua/generated.js"
import type { Note, Server } from "./scripts.js"
import { age, grants, now } from "./scripts.js"

export const tickMillis = 1_000
export const graceMillis = 2 * tickMillis
const longAgo = now - graceMillis
/** The script does not trust the last second of an uptime. */
const runsLong = longAgo - tickMillis

type Pending =
  | { readonly request: ReturnType<typeof Machine.pollInput> }
  | { readonly reply: Age; readonly turn: number }

/** Those of the two processes. They differ at most in their length. */
export type Policies = readonly [Policy, Policy]

/** Why a new process cannot tell when a server got the place: it has no note, or it ran long before that. */
type Gap = "FirstUse" | "Uptime" | undefined

export interface Process {
  readonly state: State
  readonly late?: Pending | undefined
  /** For the excuses: the turns in which it has got an answer from the server of the time. */
  readonly saw: ReadonlyArray<number>
  /** The server's gap when this process first met it, unless it knew another server. */
  readonly gap: Gap
  /** Whether a note has told it of a longer grace than its own. */
  readonly knowsLongest: boolean
}

export interface Placed extends Server {
  /** Changes when it forgets its leases. */
  readonly life: string
  readonly forbidsNote?: boolean | undefined
  /** What an old snapshot, or a replica that lags, still has. */
  readonly firstNote: Note | undefined
  /** For the excuses. The gap closes when a process that has none writes the note. */
  readonly gap: Gap
  readonly wasInUse?: boolean
}

export interface World {
  /** The primary. */
  readonly server: Placed
  /** A former primary that is now a replica of `server`, but still has the address and the sockets. */
  readonly demoted: Pick<Placed, "run" | "startedAt" | "forbidsNote"> | undefined
  /** A server that still runs, and that the address can return to. */
  readonly former: Placed | undefined
  /** The lives of the servers that have had the place, one for each turn. */
  readonly turns: ReadonlyArray<string>
  /** When this turn began. In the worst case, the previous server has granted until then. */
  readonly replacedAt: number
  /** How much longer the leases of earlier turns can last. */
  readonly heldMillis: number
  /** The longest lease of this turn. Somebody may always hold one of the shorter kind. */
  readonly leaseMillis: number
  /** Whether this turn began without the longest grace in the note, or has lost it since. */
  readonly lackedLongest: boolean
  readonly processes: ReadonlyArray<Process>
  readonly incidents: number
}

export type Fate = "is prompt" | "arrives late" | "is answered late" | "loses its reply"

const newProcess = (policy: Policy): Process => ({
  ...{ state: Machine.initial(policy), late: undefined },
  ...{ saw: [], gap: undefined, knowsLongest: false }
})

const newServer = (name: string, note: Note | undefined, startedAt = now): Placed => ({
  ...{ run: name, former: "0", history: `h${name}`, life: name, role: "master", startedAt },
  ...{ note, firstNote: note, gap: note === undefined ? "FirstUse" : startedAt < now ? "Uptime" : undefined }
})

const shortestOf = ([one, other]: Policies): number => Math.min(one.millis, other.millis)

export const begin = (policies: Policies): World => ({
  ...{ server: newServer("a", undefined, runsLong), demoted: undefined, former: undefined, turns: ["a"] },
  ...{ replacedAt: -Infinity, heldMillis: 0, leaseMillis: shortestOf(policies), lackedLongest: true },
  ...{ processes: policies.map(newProcess), incidents: 0 }
})

interface Handover {
  /** What the processes notice of it. */
  readonly brings?: "new sockets" | "a new address" | "nothing"
  /** What becomes of the server, unless it is gone. */
  readonly leaves?: "a primary" | "a replica"
}

/** Changes a world step by step. */
export class Play {
  constructor(public world: World, readonly policies: Policies) {}

  process(at: number): Process {
    return this.world.processes[at]!
  }

  private change(at: number, change: Partial<Process>): void {
    this.world = { ...this.world, processes: this.world.processes.with(at, { ...this.process(at), ...change }) }
  }

  private see(at: number, turn: number): void {
    const { saw } = this.process(at)
    if (!saw.includes(turn)) this.change(at, { saw: [...saw, turn].sort() })
  }

  private apply(at: number, input: Input, fate: Fate = "is prompt"): void {
    const [state, actions] = Machine.step(this.policies[at]!, this.process(at).state, input, now)
    // A timer can fire at any time here, and the first use of a lock is the only one that counts.
    this.change(at, { state: { ...state, pollAt: 0 } })
    if (!actions.includes("Poll")) return
    const request = Machine.pollInput(this.policies[at]!, state, now)
    if (fate !== "is prompt") this.world = { ...this.world, incidents: this.world.incidents + 1 }
    if (fate === "arrives late") this.change(at, { late: { request } })
    else this.deliver(at, { request }, fate)
  }

  private deliver(at: number, pending: Pending, fate: Fate): void {
    if ("reply" in pending) {
      this.see(at, pending.turn)
      if (pending.reply.graceMillis > this.policies[at]!.millis) this.change(at, { knowsLongest: true })
      return this.apply(at, pending.reply)
    }
    const [{ demoted, server, turns }, { isReadOnly, known }] = [this.world, pending.request]
    if ((demoted ?? server).forbidsNote) return this.apply(at, { _tag: "Refused", why: "NOPERM" })
    const result = age(addressed(this.world), pending.request)
    if (result === undefined) return this.apply(at, { _tag: "Unanswered" })
    const { note, reply } = result
    const knewOther = !reply.isKnown && known.unseenMillis >= 0
    if (!reply.isKnown) this.change(at, { gap: knewOther ? undefined : server.gap })
    const gap = (knewOther || !isReadOnly) && this.process(at).gap === undefined ? undefined : server.gap
    if (demoted === undefined) this.world = { ...this.world, server: { ...server, note, gap } }
    const answered = { reply, turn: turns.length - 1 }
    if (fate === "loses its reply") this.apply(at, { _tag: "Unanswered" })
    else if (fate === "is answered late") this.change(at, { late: answered })
    else this.deliver(at, answered, fate)
  }

  catchUp(at: number): void {
    const { late } = this.process(at)
    if (late === undefined) return
    this.change(at, { late: undefined })
    this.deliver(at, late, "is prompt")
  }

  poll(at: number, fate: Fate): void {
    this.apply(at, { _tag: "Tick" }, fate)
  }

  /** Asks for a free lock, as graceStore.ts does. Returns whether it was granted. */
  lock(at: number, fate: Fate = "is prompt"): boolean {
    this.apply(at, { _tag: "Use" }, fate)
    const [policy, { state: sentIn }] = [this.policies[at]!, this.process(at)]
    const { demoted, leaseMillis, turns } = this.world
    if (!grants(addressed(this.world), [Machine.argument(policy, sentIn, now), policy.losesWithData])) {
      this.apply(at, { _tag: "Unrecognized", sentIn }, fate)
      return false
    }
    // A replica refuses the write.
    if (demoted !== undefined) return false
    this.world = { ...this.world, leaseMillis: Math.max(leaseMillis, policy.millis) }
    // A blind process cannot tell who has granted.
    if (!sentIn.blind) this.see(at, turns.length - 1)
    this.apply(at, { _tag: "Served", sentAt: now }, fate)
    return true
  }

  restart(at: number): void {
    this.change(at, newProcess(this.policies[at]!))
  }

  /** An incident. `next` gets the server that has the place a tick later. */
  replace(next: (server: Placed, name: string) => Placed, handover?: Handover): void {
    this.tick()
    const { incidents, server } = this.world
    this.world = { ...this.world, incidents: incidents + 1 }
    this.handOver(next(server, "bcdefg"[incidents]!), handover)
  }

  handOver(next: Placed, { brings = "new sockets", leaves }: Handover = {}): void {
    const { former, heldMillis, lackedLongest, leaseMillis, server, turns } = this.world
    const [isSame, { forbidsNote, run, startedAt }] = [next.life === server.life, server]
    this.world = {
      ...{ ...this.world, server: next, former: leaves === "a primary" ? server : former },
      demoted: leaves === "a replica" ? { run, startedAt, forbidsNote } : undefined,
      lackedLongest: isSame && lackedLongest || next.note?.graceMillis !== graceMillis
    }
    if (isSame) return
    this.world = {
      ...{ ...this.world, turns: [...turns, next.life], replacedAt: now },
      ...{ heldMillis: Math.max(heldMillis, leaseMillis), leaseMillis: shortestOf(this.policies) }
    }
    for (const at of this.world.processes.keys()) this.change(at, { gap: undefined })
    if (brings === "new sockets") this.connect()
    if (brings !== "a new address") return
    for (const [at, { state }] of this.world.processes.entries()) {
      this.change(at, { state: Machine.initial(this.policies[at]!), late: undefined })
      this.apply(at, { _tag: "Succeeded", former: state })
    }
  }

  /** All processes get new sockets, which lead to the primary. */
  connect(): void {
    this.world = { ...this.world, demoted: undefined }
    for (const at of this.world.processes.keys()) this.apply(at, { _tag: "Connected", isIdentified: true })
  }

  /** Beyond a grace, only the order of times matters. So they move together, which keeps the states finite. */
  tick(): void {
    const dates = new Set<number>()
    withTimes(this.world, (at) => (dates.add(at), at))
    const old = [...dates].filter((at) => at - tickMillis <= longAgo).sort((a, b) => b - a)
    this.world = withTimes(
      this.world,
      (at) => old.includes(at) ? longAgo - old.indexOf(at) * tickMillis : at - tickMillis
    )
  }
}

/**
 * The server at the address. After a full synchronization, a replica has its primary's history and no former one, so it
 * resembles both the primary that it was and the one that it follows.
 */
const addressed = ({ demoted, server: { former, history, note, role, run, startedAt } }: World): Server =>
  demoted ? { ...demoted, former: "0", history, note, role: "slave" } : { run, former, history, startedAt, note, role }

/** Applies `older` to the times that are compared with each other, and makes the others a tick older, up to a grace. */
const withTimes = (world: World, older: (at: number) => number): World => {
  const date = (at: number) => at > 0 ? older(at) : at
  const start = (at: number, oldest = longAgo) => at > 0 ? Math.max(oldest, at - tickMillis) : at
  const creation = (micros: string) => micros && `${date(Number(micros.slice(0, -3)))}001`
  const note = (one: Note | undefined) =>
    one && {
      ...one,
      ...{ createdAt: date(one.createdAt), replacedAt: date(one.replacedAt) },
      watchedMillis: Math.min(graceMillis, one.watchedMillis)
    }
  const server = (one: Placed): Placed => ({
    ...one,
    ...{ startedAt: start(one.startedAt, runsLong), note: note(one.note), firstNote: note(one.firstNote) }
  })
  const dated = <A extends Pick<Age, "createdAt" | "replacedAt">>(one: A): A => ({
    ...one,
    ...{ createdAt: creation(one.createdAt), replacedAt: date(one.replacedAt) }
  })
  const process = ({ gap, knowsLongest, late, saw, state }: Process): Process => ({
    ...{ saw, gap, knowsLongest },
    late: late &&
      ("reply" in late
        ? { ...late, reply: dated(late.reply) }
        : { request: { ...late.request, known: dated(late.request.known) } }),
    state: {
      ...state,
      seenAt: date(state.seenAt),
      server: state.server &&
        { ...dated(state.server), id: state.server.id.replace(/\d*$/, creation), since: start(state.server.since) }
    }
  })
  return {
    ...world,
    ...{ server: server(world.server), former: world.former && server(world.former) },
    demoted: world.demoted && { ...world.demoted, startedAt: start(world.demoted.startedAt, runsLong) },
    ...{ replacedAt: start(world.replacedAt), heldMillis: Math.max(0, world.heldMillis - tickMillis) },
    processes: world.processes.map(process)
  }
}

export type Move = readonly [name: string, run: (play: Play) => void]

const data = {
  "no data": () => undefined,
  "old data": ({ firstNote }: Placed) => firstNote,
  "all data": ({ note }: Placed) => note
}

const promoted = (server: Placed, name: string, note: Note | undefined): Placed => ({
  ...newServer(name, note, runsLong),
  ...{ former: server.history, gap: note === undefined ? "FirstUse" : undefined }
})

/** How a demotion ends. That belongs to the same incident, and no other server is replaced meanwhile. */
export const afterDemotion: ReadonlyArray<Move> = [
  ["the address follows the primary", (play) => play.connect()],
  ["the demoted server is promoted again", (play) => {
    const { demoted, server } = play.world
    play.handOver({ ...promoted(server, `${server.life}2`, server.note), ...demoted }, { brings: "nothing" })
  }]
]

export const incidents: ReadonlyArray<Move> = [
  ...Object.entries(data).flatMap(([what, noteOf]): ReadonlyArray<Move> => [
    [`it restarts with ${what}`, (play) => play.replace((server, name) => newServer(name, noteOf(server)))],
    [`a replica with ${what} is promoted`, (play) => play.replace((one, name) => promoted(one, name, noteOf(one)))],
    [
      `the address moves to a standby with ${what}`,
      (play) => play.replace((server, name) => newServer(name, noteOf(server), runsLong), { leaves: "a primary" })
    ],
    [
      `it is demoted, and follows a former replica with ${what}`,
      (play) =>
        play.replace((one, name) => promoted(one, name, noteOf(one)), { brings: "nothing", leaves: "a replica" })
    ]
  ]),
  ["the address moves to an old server that is in use", (play) =>
    play.replace((_, name) => {
      const note = { run: name, former: "0", history: `h${name}`, replacedAt: 0, watchedMillis: graceMillis }
      return { ...newServer(name, { ...note, createdAt: now - tickMillis, graceMillis }, 0), wasInUse: true }
    }, { leaves: "a primary" })],
  [
    "a successor without data appears at a new address",
    (play) => play.replace((server, name) => promoted(server, name, undefined), { brings: "a new address" })
  ],
  [
    "the address comes back",
    (play) => play.world.former && play.replace(() => play.world.former!, { leaves: "a primary" })
  ],
  [
    "it restarts, and forbids the note",
    (play) => play.replace((_, name) => ({ ...newServer(name, undefined), forbidsNote: true }))
  ],
  ["the note is flushed, or leaves with its slot", (play) =>
    play.replace((server, name) => ({
      ...server,
      ...{ note: undefined, gap: "FirstUse", life: play.policies[0].losesWithData ? name : server.life }
    }))],
  ["it forgets its former primary, and gets a new history", (play) => {
    // That takes an hour without a replica, which is longer than any grace.
    play.tick()
    play.replace((server, name) => ({ ...server, former: "0", history: `h${name}` }))
  }]
]

/**
 * The same for worlds that differ only in the order of their processes, or in what nothing reads again. The time at which
 * a process has seen a server is only compared with the dates of notes, and the start of the server.
 */
export const keyOf = (world: World, policies: Policies, hasIncidentsLeft: boolean): string => {
  const [{ demoted, former, heldMillis, processes, server }, [{ trusts }]] = [world, policies]
  const differ = shortestOf(policies) < graceMillis
  const mayReplace = hasIncidentsLeft || demoted !== undefined
  const mayNeedExcuse = mayReplace || heldMillis > 0
  const note = (one: Note | undefined) =>
    one && `${one.run} ${one.former} ${one.createdAt} ${one.replacedAt} ${differ && one.graceMillis} ` +
      (trusts ? "" : Math.min(graceMillis, one.watchedMillis))
  const placed = (one: Placed | undefined) =>
    one && `${one.life} ${one.run} ${one.former} ${one.history} ${one.forbidsNote} ${one.wasInUse} ${note(one.note)} ` +
      (trusts ? `${one.startedAt} ${heldMillis > 0 && one.gap}` : "")
  const notes = [server.note, hasIncidentsLeft ? former?.note : undefined]
  const dates = [
    now,
    server.startedAt,
    ...notes.flatMap((one) => one ? [one.createdAt, one.replacedAt] : [])
  ]
  const process = ({ gap, knowsLongest, late, saw, state }: Process, at: number) => {
    const { blind, doubt, poll, seenAt, server: known, usedAt } = state
    return `${JSON.stringify(late)} ${blind} ${doubt} ${poll} ${trusts && usedAt} ${dates.map((at) => seenAt < at)} ` +
      `${mayNeedExcuse && saw} ${trusts && heldMillis > 0 && gap} ` +
      (differ ? `${at} ${known?.graceMillis} ${mayNeedExcuse && knowsLongest} ` : "") +
      (known?.run === server.run || mayReplace ? `${known?.id} ${known?.since} ${known?.replacedAt}` : !known)
  }
  return `${world.turns} ${world.incidents} ${heldMillis} ${placed(server)} ${processes.map(process).sort()} ` +
    (differ && mayNeedExcuse ? `${world.replacedAt} ${world.lackedLongest} ${mayReplace && world.leaseMillis} ` : "") +
    (demoted ? `${demoted.run} ${demoted.startedAt} ${demoted.forbidsNote} ` : "") +
    (hasIncidentsLeft ? `${note(server.firstNote)} ${placed(former)}` : "")
}
