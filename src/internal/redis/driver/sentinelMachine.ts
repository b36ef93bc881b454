/**
 * R64 (following the sentinels): decides from the answers of all sentinels which server is the primary. It is pure, so
 * that a test can visit all of its states. failoverDetector.ts feeds it, and acts on it.
 */

export interface Answer {
  /** Where the answer came from. A sentinel that is watched by host name and by address has only one vote. */
  readonly voter: string
  readonly server: string
}

export interface State {
  /** The last answer of each watched sentinel. */
  readonly answers: Readonly<Record<string, Answer>>
  /** The sentinel that has reported a failover of which most others do not know yet. */
  readonly ahead: string | undefined
}

export type Event =
  /** The first answer on a connection. The sentinel may have just restarted, with an old view. */
  | { readonly _tag: "Answered"; readonly sentinel: string; readonly answer: Answer }
  /** An announcement, or another answer on the same connection. A running sentinel only moves to a newer view. */
  | { readonly _tag: "Changed"; readonly sentinel: string; readonly answer: Answer }
  /** It knows no primary, or has been out of reach for so long that it must not outvote those that are left. */
  | { readonly _tag: "Gone"; readonly sentinel: string }

/** What the sentinels say of a server. `Undecided`: none has answered, or as many name another. */
export type Opinion = "Named" | "Undecided" | "Contradicted"

export const initial: State = { answers: {}, ahead: undefined }

export const step = (state: State, event: Event): State => {
  const { [event.sentinel]: _, ...others } = state.answers
  const answers = event._tag === "Gone" ? others : { ...others, [event.sentinel]: event.answer }
  const [ahead, server] = event._tag === "Changed"
    ? [event.sentinel, event.answer.server]
    : [state.ahead, reported(state)]
  const isStillAhead = reported({ answers, ahead }) === server && opinionAmong(mostNamed(answers), server) !== "Named"
  return { answers, ahead: isStillAhead ? ahead : undefined }
}

/** The servers that may be the primary. */
export const candidates = (state: State): ReadonlyArray<string> => {
  const server = reported(state)
  return server === undefined ? mostNamed(state.answers) : [server]
}

/** `server` is undefined if it is none of those that the sentinels name. */
export const opinionOf = (state: State, server: string | undefined): Opinion => opinionAmong(candidates(state), server)

/** Whether more sentinels name another server than this one, without a report of a failover. */
export const isOutvoted = (state: State, server: string): boolean =>
  state.ahead === undefined && opinionOf(state, server) === "Contradicted" &&
  Object.values(state.answers).some((answer) => answer.server === server)

/** Whether a sentinel has just turned to the primary, so that an attempt to connect may be aimed at the former one. */
export const outdatesLookups = (state: State, event: Event): boolean => {
  if (event._tag !== "Answered") return event._tag === "Changed"
  const [before, { server }] = [state.answers[event.sentinel], event.answer]
  return before !== undefined && before.server !== server && opinionOf(step(state, event), server) !== "Contradicted"
}

/** A client believes the first sentinel that answers, so those that name the primary go first. */
export const lookupOrder = (state: State, sentinels: ReadonlyArray<string>): ReadonlyArray<string> => {
  const agrees = (sentinel: string) => opinionOf(state, state.answers[sentinel]?.server) !== "Contradicted"
  return [...sentinels.filter(agrees), ...sentinels.filter((sentinel) => !agrees(sentinel))]
}

const reported = ({ ahead, answers }: State): string | undefined =>
  ahead === undefined ? undefined : answers[ahead]?.server

const mostNamed = (answers: State["answers"]): ReadonlyArray<string> => {
  const voters = new Map<string, Set<string>>()
  for (const { server, voter } of Object.values(answers)) {
    voters.set(server, (voters.get(server) ?? new Set<string>()).add(voter))
  }
  const most = Math.max(...[...voters.values()].map(({ size }) => size))
  return [...voters].filter(([, { size }]) => size === most).map(([server]) => server)
}

const opinionAmong = (servers: ReadonlyArray<string>, server: string | undefined): Opinion => {
  if (servers.length === 0) return "Undecided"
  if (server === undefined || !servers.includes(server)) return "Contradicted"
  return servers.length === 1 ? "Named" : "Undecided"
}
