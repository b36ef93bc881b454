/**
 * One place, the servers that follow each other there, and two processes that run the shipped machine and scripts. A
 * process that makes no move is frozen. A grace lasts two ticks, and each incident takes one.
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

export interface Process {
  readonly state: State
  readonly late?: Pending | undefined
  /** The turns in which it has got an answer from the server of the time. */
  readonly saw: ReadonlyArray<number>
}

export interface Placed extends Server {
  /** Changes when it forgets its leases. */
  readonly life: string
  readonly forbidsNote?: boolean
  /** What an old snapshot, or a replica that lags, still has. */
  readonly firstNote: Note | undefined
  /** For the excuses: whether it has ever lacked a note, and whether it ran long before it got the address. */
  readonly lackedNote: boolean
  readonly wasStandby: boolean
  readonly wasInUse?: boolean
}

export interface World {
  readonly server: Placed
  /** A server that still runs, and that the address can return to. */
  readonly former: Placed | undefined
  /** The lives of the servers that have had the place, one for each turn. */
  readonly turns: ReadonlyArray<string>
  /** Until then, the server of the previous turn may have granted. */
  readonly replacedAt: number
  readonly processes: ReadonlyArray<Process>
  readonly incidents: number
}

export type Fate = "is prompt" | "arrives late" | "is answered late" | "loses its reply"

const newProcess = (policy: Policy): Process => ({ state: Machine.initial(policy), saw: [] })

const newServer = (name: string, note: Note | undefined, startedAt = now): Placed => ({
  ...{ run: name, former: "0", history: `h${name}`, life: name, startedAt },
  ...{ note, firstNote: note, lackedNote: note === undefined, wasStandby: startedAt < now }
})

export const begin = (policy: Policy): World => ({
  ...{ server: newServer("a", undefined, runsLong), former: undefined, turns: ["a"], replacedAt: -Infinity },
  ...{ processes: [newProcess(policy), newProcess(policy)], incidents: 0 }
})

/** Changes a world step by step. */
export class Play {
  constructor(public world: World, readonly policy: Policy) {}

  process(at: number): Process {
    return this.world.processes[at]!
  }

  private change(at: number, change: Partial<Process>): void {
    this.world = { ...this.world, processes: this.world.processes.with(at, { ...this.process(at), ...change }) }
  }

  private see(at: number, turn: number): void {
    this.change(at, { saw: [...new Set([...this.process(at).saw, turn])].sort() })
  }

  private apply(at: number, input: Input, fate: Fate = "is prompt"): void {
    const [state, actions] = Machine.step(this.policy, this.process(at).state, input, now)
    // A timer can fire at any time here, and the first use of a lock is the only one that counts.
    this.change(at, { state: { ...state, pollAt: 0 } })
    if (!actions.includes("Poll")) return
    const request = Machine.pollInput(this.policy, state, now)
    if (fate !== "is prompt") this.world = { ...this.world, incidents: this.world.incidents + 1 }
    if (fate === "arrives late") this.change(at, { late: { request } })
    else this.deliver(at, { request }, fate)
  }

  private deliver(at: number, pending: Pending, fate: Fate): void {
    if ("reply" in pending) {
      this.see(at, pending.turn)
      return this.apply(at, pending.reply)
    }
    const { server, turns } = this.world
    if (server.forbidsNote) return this.apply(at, { _tag: "Refused", why: "NOPERM" })
    const [reply, note] = age(identityOf(server), pending.request)
    this.world = { ...this.world, server: { ...server, note } }
    const answered = { reply, turn: turns.length - 1 }
    if (fate === "loses its reply") this.apply(at, { _tag: "Unanswered" })
    else if (fate === "is answered late") this.change(at, { late: answered })
    else this.deliver(at, answered, fate)
  }

  catchUp(at: number): void {
    const { late } = this.process(at)
    this.change(at, { late: undefined })
    if (late !== undefined) this.deliver(at, late, "is prompt")
  }

  poll(at: number, fate: Fate): void {
    this.apply(at, { _tag: "Tick" }, fate)
  }

  /** Asks for a free lock, as graceStore.ts does. Returns whether it was granted. */
  lock(at: number, fate: Fate = "is prompt"): boolean {
    this.apply(at, { _tag: "Use" }, fate)
    const [{ policy, world: { server, turns } }, { state: sentIn }] = [this, this.process(at)]
    const isGranted = grants(identityOf(server), [Machine.argument(policy, sentIn, now), policy.losesWithData])
    // A blind process cannot tell who has granted.
    if (isGranted && !sentIn.blind) this.see(at, turns.length - 1)
    this.apply(at, isGranted ? { _tag: "Served", sentAt: now } : { _tag: "Unrecognized", sentIn }, fate)
    return isGranted
  }

  restart(at: number): void {
    this.change(at, { ...newProcess(this.policy), late: undefined })
  }

  /** `next` gets the server that has the place a tick later. */
  replace(next: (server: Placed, name: string) => Placed, { hasNewAddress = false, keepsRunning = false } = {}): void {
    this.tick()
    const { former, incidents, server, turns } = this.world
    const placed = next(server, "bcdefg"[incidents]!)
    this.world = { ...this.world, server: placed, former: keepsRunning ? server : former, incidents: incidents + 1 }
    if (placed.life === server.life) return
    this.world = { ...this.world, turns: [...turns, placed.life], replacedAt: now }
    for (const [at, { state }] of this.world.processes.entries()) {
      if (hasNewAddress) this.change(at, { state: Machine.initial(this.policy), late: undefined })
      this.apply(at, hasNewAddress ? { _tag: "Succeeded", former: state } : { _tag: "Connected", isIdentified: true })
    }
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

const identityOf = ({ former, history, note, run, startedAt }: Server): Server => ({
  ...{ run, former, history, startedAt, note }
})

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
  const process = ({ late, saw, state }: Process): Process => ({
    saw,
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
    ...{ replacedAt: start(world.replacedAt), processes: world.processes.map(process) }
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
  ...{ former: server.history, wasStandby: false }
})

export const incidents: ReadonlyArray<Move> = [
  ...Object.entries(data).flatMap(([what, noteOf]): ReadonlyArray<Move> => [
    [`it restarts with ${what}`, (play) => play.replace((server, name) => newServer(name, noteOf(server)))],
    [`a replica with ${what} is promoted`, (play) => play.replace((one, name) => promoted(one, name, noteOf(one)))],
    [
      `the address moves to a standby with ${what}`,
      (play) => play.replace((server, name) => newServer(name, noteOf(server), runsLong), { keepsRunning: true })
    ]
  ]),
  ["the address moves to an old server that is in use", (play) =>
    play.replace((_, name) => {
      const note = { run: name, former: "0", history: `h${name}`, replacedAt: 0, watchedMillis: graceMillis }
      return { ...newServer(name, { ...note, createdAt: now - tickMillis }, 0), wasInUse: true }
    }, { keepsRunning: true })],
  [
    "a successor without data appears at a new address",
    (play) => play.replace((server, name) => promoted(server, name, undefined), { hasNewAddress: true })
  ],
  [
    "the address comes back",
    (play) => play.world.former && play.replace(() => play.world.former!, { keepsRunning: true })
  ],
  [
    "it restarts, and forbids the note",
    (play) => play.replace((_, name) => ({ ...newServer(name, undefined), forbidsNote: true }))
  ],
  ["the note is flushed, or leaves with its slot", (play) =>
    play.replace((server, name) => ({
      ...server,
      ...{ note: undefined, lackedNote: true, life: play.policy.losesWithData ? name : server.life }
    }))],
  [
    "it forgets its former primary, and gets a new history",
    (play) =>
      play.replace((server, name) => ({
        ...{ ...server, former: "0", history: `h${name}` },
        // Nothing shows any more that it has not had the address since its start.
        wasStandby: server.wasStandby || server.former !== "0"
      }))
  ]
]

/**
 * The same for worlds that differ only in the order of their processes, or in what nothing reads again. The time at which
 * a process has seen a server is only compared with the dates of notes, and the start of the server.
 */
export const keyOf = (world: World, { trusts }: Policy, hasIncidentsLeft: boolean): string => {
  const { former, processes, server } = world
  const note = (one: Note | undefined) =>
    one &&
    `${one.run} ${one.former} ${one.createdAt} ${one.replacedAt} ${trusts || Math.min(graceMillis, one.watchedMillis)}`
  const placed = (one: Placed | undefined) =>
    one && `${one.life} ${one.run} ${one.former} ${one.history} ${one.forbidsNote} ${one.wasInUse} ${note(one.note)} ` +
      (trusts ? `${one.startedAt} ${one.lackedNote} ${one.wasStandby}` : "")
  const notes = [server.note, hasIncidentsLeft ? former?.note : undefined]
  const dates = [
    now,
    server.startedAt,
    ...notes.flatMap((one) => one ? [one.createdAt, one.replacedAt] : [])
  ]
  const process = ({ late, saw, state: { blind, doubt, poll, seenAt, server: known, usedAt } }: Process) =>
    `${JSON.stringify(late)} ${saw} ${blind} ${doubt} ${poll} ${trusts && usedAt} ${dates.map((at) => seenAt < at)} ` +
    (known?.run === server.run || hasIncidentsLeft ? `${known?.id} ${known?.since} ${known?.replacedAt}` : !known)
  return `${world.turns} ${world.incidents} ${world.replacedAt} ${placed(server)} ${processes.map(process).sort()} ` +
    (hasIncidentsLeft ? `${note(server.firstNote)} ${placed(former)}` : "")
}
