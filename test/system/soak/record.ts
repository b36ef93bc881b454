/** The record of a round, with all the data for its judge. Timestamps are microseconds of the machine's clock. */
import type { CallMessage, TurnMessage } from "../faults/contending.js"

export interface Span {
  readonly from: number
  readonly to: number
}

export interface Fault extends Span {
  readonly kind: string
  /** The affected process. Absent if the fault affected all processes. */
  readonly process?: string | undefined
}

/** Redis lost the writes since `from`, and possibly earlier ones. */
export interface Loss extends Span {
  /** The same moment as `to`, by the clock that fencing tokens derive from. */
  readonly fence: number
  /** Another server has replaced the one that had them, so the grace must keep a second holder out (G117). */
  readonly hasGrace?: boolean
}

export interface Heard {
  readonly name: string
  /** Its client, and the last that it printed. */
  readonly details?: () => string
  readonly messages: ReadonlyArray<any>
  /** The periods in which the process was stopped. */
  readonly stops: ReadonlyArray<Span>
  readonly diedAt: number | undefined
  /** How the process ended, unless it was killed: "success" or a description of the failure. */
  readonly closed: string | undefined
}

export interface Record {
  readonly processes: ReadonlyArray<Heard>
  readonly faults: ReadonlyArray<Fault>
  readonly losses: ReadonlyArray<Loss>
  /** When the processes of a quorum may have disagreed about its servers, so that a job may run twice (R24). */
  readonly disagreements?: ReadonlyArray<Span>
  /** When the last fault ended. */
  readonly healedAt: number
  readonly permits: number
  readonly ttl: number
  readonly commandTimeout: number
  /** The keys that remain in Redis some time after all processes have closed. */
  readonly left: ReadonlyArray<string>
}

/** The messages that a process sent about one turn. Later ones are missing if the process died. */
export interface Turn {
  readonly process: Heard
  readonly asked: Extract<TurnMessage, { readonly type: "asked" }>
  entered?: Extract<TurnMessage, { readonly type: "entered" }>
  renewed?: Extract<TurnMessage, { readonly type: "renewed" }>
  leaving?: Extract<TurnMessage, { readonly type: "leaving" }>
  left?: Extract<TurnMessage, { readonly type: "left" }>
}

export const turnsOf = (process: Heard): ReadonlyArray<Turn> => {
  const turns = new Map<number, Turn>()
  for (const message of process.messages) {
    if (message.type === "asked") turns.set(message.turn, { process, asked: message })
    else if (message.turn !== undefined) (turns.get(message.turn) as any)[message.type] = message
  }
  return [...turns.values()]
}

/** One call on several keys. */
export interface Call extends CallMessage {
  readonly process: Heard
}

/** One `fanout` call and its result. */
export interface Answer extends Span {
  readonly process: Heard
  readonly told: string
  readonly name: string | undefined
}

/** One run of a job, until the job ends or its process dies. */
export interface Run extends Span {
  readonly process: Heard
  readonly name: string
}

export const callsOf = (process: Heard): ReadonlyArray<Call> =>
  process.messages.filter(({ type }) => type === "settled").map((call) => ({ ...call, process }))

export const answersOf = (process: Heard): ReadonlyArray<Answer> =>
  process.messages.filter(({ type }) => type === "answered").map(({ askedAt, at, name, told }) => ({
    process,
    from: askedAt,
    to: at,
    told,
    name
  }))

export const runsOf = (process: Heard): ReadonlyArray<Run> => {
  const ends = new Map(process.messages.filter(({ type }) => type === "ended").map(({ at, name }) => [name, at]))
  return process.messages.filter(({ type }) => type === "began").map(({ at, name }) => ({
    process,
    name,
    from: at,
    to: ends.get(name) ?? process.diedAt ?? Infinity
  }))
}

/** Whether the process has succeeded at every kind of call since the given time. */
export const hasAll = (process: Heard, since: number): boolean =>
  ["lock", "permit"].every((what) =>
    turnsOf(process).some(({ asked, entered }) => asked.what === what && entered !== undefined && entered.at > since)
  ) &&
  callsOf(process).some(({ enteredAt, told }) => told === "success" && enteredAt! > since) &&
  answersOf(process).some(({ to, told }) => told === "success" && to > since)
