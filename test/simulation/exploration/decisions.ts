/** The decisions that the exploration runs: the shipped ones, and faulty ones that it must reject. */
import * as Sentinels from "../../../src/internal/redis/sentinel/sentinelMachine.js"
import * as Replacement from "../../../src/internal/redis/userClients/replacementMachine.js"

export interface Decisions {
  readonly hear: typeof Sentinels.step
  readonly opinionOf: typeof Sentinels.opinionOf
  /** The opinion of the server of a connection that has just become ready. */
  readonly opinionOfNew: (heard: Sentinels.State, server: string, policy: Replacement.State) => Sentinels.Opinion
  readonly lookupOrder: typeof Sentinels.lookupOrder
  readonly step: typeof Replacement.step
  readonly asksClient: typeof Replacement.asksClient
}

export const shipped: Decisions = {
  hear: Sentinels.step,
  opinionOf: Sentinels.opinionOf,
  opinionOfNew: Sentinels.opinionOf,
  lookupOrder: Sentinels.lookupOrder,
  step: Replacement.step,
  asksClient: Replacement.asksClient
}

/** Decisions that trust every answer, and never return to the caller's client. */
export const naive: Decisions = {
  // Any new answer of one sentinel is followed, and so is any lookup.
  hear: (state, event) =>
    !("answer" in event) || state.answers[event.sentinel]?.server === event.answer.server
      ? state
      : Sentinels.step(state, { ...event, _tag: "Changed" }),
  opinionOf: Sentinels.opinionOf,
  opinionOfNew: () => "Undecided",
  // A duplicate knows only the configured sentinel.
  lookupOrder: (_, sentinels) => sentinels.slice(0, 1),
  // Once the client was not at the primary, there is no way back.
  step: (state, event) =>
    event._tag === "ClientConnected"
      ? state
      : Replacement.step(state, event._tag === "Unpinned" ? { _tag: "Deposed" } : event),
  asksClient: (state, { _tag }) => state.phase === "Connecting" && state.trust !== "Doubted" && _tag === "Closed"
}

const withVeto: Decisions["opinionOf"] = (state, server) =>
  Object.values(state.answers).some((answer) => answer.server === server) ? "Named" : Sentinels.opinionOf(state, server)

/** One sentinel that names the server in use outweighs the others. */
export const veto: Decisions = { ...shipped, opinionOf: withVeto }

/** The caller's client is trusted again whenever it has connected to a server that says it is a primary. */
export const eagerReturn: Decisions = {
  ...shipped,
  step: (state, event) =>
    event._tag === "ClientConnected" && state.phase !== "Client"
      ? { phase: "Returning", trust: "Pinned", server: undefined }
      : Replacement.step(state, event),
  opinionOfNew: (heard, server, policy) =>
    policy.phase === "Client" && policy.trust === "Pinned" && policy.server === undefined
      ? "Named"
      : Sentinels.opinionOf(heard, server)
}
