/**
 * R53 (verified replacements): decides whether commands go to the caller's client or to a replacement. It is pure, so
 * that a test can visit all of its states. replacementPolicy.ts feeds it, and the adapters act on it.
 *
 *   Client --> Leaving --> Connecting --> Checking --> Replaced
 *     ^           |            |              |
 *     +------ Returning <------+--------- Rejected
 */
import type { Identity } from "../driver/server.js"
import * as Servers from "../driver/server.js"
import type { Opinion } from "../sentinel/sentinelMachine.js"

export type Phase =
  | "Client"
  /** The pause before a new replacement. */
  | "Leaving"
  /** The pause before the client is used again. */
  | "Returning"
  /** The other four are those of a replacement. */
  | "Connecting"
  | "Checking"
  | "Rejected"
  | "Replaced"

/** What is known of the server behind the client's connection. */
export type Trust =
  /** It may still have holders, so a replacement must see the same data. */
  | "Pinned"
  /** A replacement may follow the address to any server, as the client itself would (R41, server changes). */
  | "Unpinned"
  /** The locks have moved on since the client connected. A former primary still says that it is one. */
  | "Doubted"

export interface State {
  readonly phase: Phase
  readonly trust: Trust
  /** The server that had the locks last, if it is known, not deposed, and not older than the client's connection. */
  readonly server: Identity | undefined
}

export type Event =
  /** The adapter has given up the connection in use. */
  | { readonly _tag: "Left" }
  | { readonly _tag: "Chosen"; readonly connection: "original" | "replacement" }
  /** The driver reports these three for the connection in use. */
  | { readonly _tag: "Ready" | "Failed" | "Closed" }
  /** `isUsable`: it is logged in, in step, and in the database of the locks. */
  | { readonly _tag: "Checked"; readonly server: Identity | undefined; readonly isUsable: boolean }
  /** The gate has opened. */
  | { readonly _tag: "Verified" }
  /** The client's server is no primary, or has not answered for `commandTimeout`. */
  | { readonly _tag: "Unpinned" }
  /** The sentinels name another primary than the server in use. */
  | { readonly _tag: "Deposed" }
  /** These two are about the client even while it is not in use. */
  | { readonly _tag: "ClientConnected" }
  | { readonly _tag: "ClientAnswered"; readonly server: Identity | undefined; readonly opinion: Opinion }

export const initial: State = { phase: "Client", trust: "Unpinned", server: undefined }

export const step = (state: State, event: Event): State => {
  const { phase, trust } = state
  switch (event._tag) {
    case "Left": {
      const returns = phase === "Returning" || (phase === "Rejected" && trust !== "Doubted")
      return { ...state, phase: returns ? "Returning" : "Leaving" }
    }
    case "Chosen":
      return { ...state, phase: event.connection === "original" ? "Client" : "Connecting" }
    case "Ready":
      return phase === "Connecting" ? { ...state, phase: "Checking" } : state
    case "Failed":
      return state
    case "Closed":
      return { ...unpin(state), phase: isReplaced(state) ? "Connecting" : phase }
    case "Checked":
      if (isReplaced(state)) return checkReplacement(state, event.server, event.isUsable)
      return event.isUsable ? { phase, trust: "Pinned", server: event.server } : state
    case "Verified":
      return isReplaced(state) ? { ...state, phase: "Replaced" } : state
    case "Unpinned":
      return unpin(state)
    case "Deposed":
      return { phase, trust: "Doubted", server: undefined }
    case "ClientConnected":
      return { phase, trust: "Unpinned", server: undefined }
    case "ClientAnswered":
      // A replacement that is connected is never left for the client.
      if (phase !== "Connecting" && phase !== "Leaving") return state
      if (event.opinion === "Contradicted") return { phase, trust: "Doubted", server: undefined }
      return mayReturn(state, event.server, event.opinion) ? { ...state, phase: "Returning" } : state
  }
}

export const isReplaced = ({ phase }: State): boolean =>
  phase !== "Client" && phase !== "Leaving" && phase !== "Returning"

/**
 * Whether the event shows that a replacement has failed before it worked, so that the client should be asked for its
 * server. Redis may refuse only new connections, as with `maxclients`, or with a password that only the client has.
 */
export const asksClient = (state: State, { _tag }: Event): boolean =>
  isReplaced(state) && state.phase !== "Replaced" && (_tag === "Failed" || _tag === "Closed" || _tag === "Left")

const unpin = (state: State): State => state.trust === "Pinned" ? { ...state, trust: "Unpinned" } : state

const checkReplacement = (state: State, server: Identity | undefined, isUsable: boolean): State => {
  const isPinned = state.trust === "Pinned"
  // The gate leaves a replica by itself, and looks for the primary (R40, primaries only).
  if (server?.isReplica && !isPinned) return state
  if (!isUsable || (isPinned && !Servers.hasDataOf(state.server, server))) return { ...state, phase: "Rejected" }
  const hasStayed = server !== undefined && server.runId === state.server?.runId
  return hasStayed ? { ...unpin(state), server } : { ...state, trust: "Doubted", server }
}

const mayReturn = (state: State, server: Identity | undefined, opinion: Opinion): boolean => {
  // A program can lend the client of a replica, to inspect locks.
  if (server?.isReplica && !state.server?.isReplica) return false
  return opinion === "Named" || state.trust !== "Doubted" || Servers.continues(state.server, server)
}
