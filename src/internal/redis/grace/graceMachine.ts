/**
 * What a process knows of the server in one place, and so how much of its grace is left (R42, restart grace). A place
 * is an address, or a shard of a cluster. This is a pure machine, which graces.ts runs.
 *
 * A poll runs age.lua, which identifies the server, and dates its grace from the note and from what the process knows.
 * The machine counts on from there by the process's monotonic clock, because the server's clock can step.
 */
import { defaultGraceMillisMax, notePollMillis, noteSlotsMax } from "../../timing/limits.js"
import type { Age, AgeInput } from "../lua/generated.js"

export interface Policy {
  readonly millis: number
  /**
   * Whether a server has a grace only if it has evidently replaced another, and none if it cannot be watched. Otherwise
   * it has one until a process has watched it for that long.
   */
  readonly trusts: boolean
  /** Whether a server that has lost its note counts as another one. */
  readonly losesWithData: boolean
}

/** The clock of a process may run a hundredth faster than the clock that ends a lease. */
export const withDrift = (millis: number): number => Math.ceil(1.01 * millis)

export interface State {
  /** The last server that has answered a poll. Its grace began at `since`, which is `-Infinity` if it has none. */
  readonly server: Age & { readonly id: string; readonly since: number } | undefined
  /** When the process last saw a server in this place, and when a lock last made it poll. */
  readonly seenAt: number
  readonly usedAt: number
  /** Why scripts ignore the grace. Only a policy that trusts goes blind. */
  readonly blind: "NoIdentity" | "NoNote" | "Shards" | "ClockStands" | undefined
  /** Why polls fail until someone fixes it. */
  readonly refusal: string | undefined
  /** A stale poll was sent before the use of a lock that must reach the note. */
  readonly poll: "None" | "Sent" | "Stale"
  readonly pollAt: number
  /** A script has not recognized the server. The first poll that is sent afterwards finds out why. */
  readonly doubt: "None" | "Raised" | "Polled"
  /** How many slots have redirected a poll. A move can take long, so the note uses another slot meanwhile. */
  readonly skippedSlots: number
}

export type Input =
  /** A request about a lock is about to be sent. */
  | { readonly _tag: "Use" }
  /** A request that was sent at that time has got or kept a lease. */
  | { readonly _tag: "Served"; readonly sentAt: number }
  /** A script has reported a grace that the process did not expect when it was in the state `sentIn`. */
  | { readonly _tag: "Unrecognized"; readonly sentIn: State }
  /** A report needs to know the server. */
  | { readonly _tag: "Asked" }
  | { readonly _tag: "Tick" }
  | { readonly _tag: "Connected"; readonly isIdentified: boolean }
  | { readonly _tag: "SlotsMoved" }
  /** The place has a new address. */
  | { readonly _tag: "Succeeded"; readonly former: State }
  | { readonly _tag: "ClockStands" }
  | Age
  /** `Unusable`: the poll has run in vain. `Refused`: it has not run, which may apply to all scripts for a while. */
  | { readonly _tag: "Unusable" | "Refused"; readonly why: string }
  | { readonly _tag: "Redirected" | "Unanswered" }

/** `Settle`: no poll is under way any more. `Warn`: a call will now wait for a grace that nobody has asked for. */
export type Action = "Poll" | "Settle" | "Warn"

type Transition = readonly [State, ReadonlyArray<Action>]

export const initial = ({ trusts }: Policy): State => ({
  ...{ server: undefined, seenAt: -Infinity, usedAt: -Infinity, blind: undefined, refusal: undefined },
  // Otherwise the first poll follows the handshake.
  ...{ poll: "None", pollAt: trusts ? Infinity : 0, doubt: "None", skippedSlots: 0 }
})

export const isUsed = ({ usedAt }: State): boolean => usedAt > -Infinity

const lengthOf = ({ millis, trusts }: Policy, state: State): number => {
  const noted = trusts && state.server?.graceMillis
  if (!noted) return millis
  // A process that takes no locks, such as `dlock release`, has no `ttl` to go by, but can still cause a grant.
  return isUsed(state) ? Math.max(millis, Math.min(noted, withDrift(defaultGraceMillisMax))) : noted
}

/** Negative once the grace is over. An unknown server may have all of it left. */
export const millisLeft = (policy: Policy, state: State, now: number): number => {
  const since = state.server?.since ?? now
  return state.blind || since === -Infinity ? 0 : lengthOf(policy, state) - Math.floor(now - since)
}

export const expectsGrace = (policy: Policy, state: State, now: number): boolean =>
  state.server !== undefined && millisLeft(policy, state, now) > 0

/** Whether a script now gets another argument than one that was sent in the state `sentIn`. */
export const hasLearned = (state: State, sentIn: State): boolean =>
  state.blind !== undefined || state.server?.id !== sentIn.server?.id

/** All that a script about a lock is told, in the form that grace.lua reads. */
export const argument = (policy: Policy, state: State, now: number): string | undefined => {
  if (state.blind) return undefined
  const millis = lengthOf(policy, state)
  return `grace ${millis} ${millis - millisLeft(policy, state, now)} ${state.server?.id ?? "   "}`
}

const nobody = { run: "", former: "", history: "", node: "", createdAt: "", replacedAt: 0, graceMillis: 0 }

export const pollInput = (policy: Policy, state: State, now: number): Omit<AgeInput, "keys"> => {
  const { seenAt, server } = state
  const watchedMillis = server === undefined || server.since === -Infinity ? 0 : Math.floor(now - server.since)
  return {
    known: { ...server ?? nobody, watchedMillis, unseenMillis: seenAt === -Infinity ? -1 : Math.floor(now - seenAt) },
    losesWithData: policy.losesWithData,
    expires: policy.trusts,
    isReadOnly: policy.trusts && !isUsed(state),
    // A process that has only ever met a replica, and takes no locks, may be meant to inspect them there.
    needsPrimary: isUsed(state) || server !== undefined,
    graceMillis: policy.millis
  }
}

export const step = (policy: Policy, state: State, input: Input, now: number): Transition => {
  const [next, actions] = transition(policy, state, input, now)
  const waits = (one: State) => policy.trusts && isUsed(one) && expectsGrace(policy, one, now)
  const begins = next !== state && waits(next) && (!waits(state) || next.server?.since !== state.server?.since)
  return [next, begins ? ["Warn", ...actions] : actions]
}

const transition = (policy: Policy, state: State, input: Input, now: number): Transition => {
  switch (input._tag) {
    case "Use": {
      if (now < state.usedAt + notePollMillis) return [state, []]
      // A cancelled move changes no map, and new processes look in the first slot.
      const used: State = { ...state, usedAt: now, skippedSlots: 0 }
      return state.poll === "None" ? poll(used) : [{ ...used, poll: "Stale" }, []]
    }
    case "Served":
      return [state.server ? { ...state, seenAt: Math.max(state.seenAt, input.sentAt) } : state, []]
    case "Unrecognized":
      return state.doubt !== "None" || hasLearned(state, input.sentIn) || expectsGrace(policy, state, now)
        ? [state, []]
        : poll({ ...state, doubt: "Raised" })
    case "Asked":
      return state.blind || state.server && !state.refusal ? [state, []] : poll(state)
    case "Tick":
      return now < state.pollAt ? [state, []] : poll({ ...state, pollAt: Infinity })
    case "Connected":
      return input.isIdentified || !policy.trusts
        ? [onChange(state, state.blind === "ClockStands" ? state.blind : undefined, now), []]
        : [{ ...state, blind: "NoIdentity" }, []]
    case "SlotsMoved":
      return [onChange(state, state.blind === "Shards" ? undefined : state.blind, now), []]
    case "Succeeded": {
      const { seenAt, server } = input.former
      // The map has named the former server, even if that has never answered.
      return [{ ...state, server, seenAt: server ? seenAt : now }, []]
    }
    case "ClockStands":
      return [goBlind(policy, state, "ClockStands"), []]
    case "Age":
      return endPoll(policy, onAge(policy, state, input, now), now)
    case "Unusable":
    case "Refused": {
      // A doubt proves that other scripts run. A server that refuses them all for a while must keep its grace.
      const refused: State = { ...state, refusal: input.why }
      const isFinal = input._tag === "Unusable" || state.doubt === "Polled"
      return endPoll(policy, isFinal ? goBlind(policy, refused, "NoNote") : refused, now)
    }
    case "Redirected": {
      const next: State = { ...state, skippedSlots: state.skippedSlots + 1 }
      // A caller may wait for this, so the poll goes on to another slot without a pause.
      const goesOn = isUsed(state) && next.skippedSlots % noteSlotsMax !== 0
      return endPoll(policy, goesOn ? { ...next, poll: "Stale" } : next, now)
    }
    case "Unanswered":
      return endPoll(policy, state, now)
  }
}

/** Joins the poll that is under way, if any. */
const poll = (state: State): Transition =>
  state.poll === "None"
    ? [{ ...state, poll: "Sent", doubt: state.doubt === "None" ? "None" : "Polled" }, ["Poll"]]
    : [state, []]

/**
 * A process polls often during a grace, so that those that run for less than a whole one can share their times too. After
 * it, polls restore a note that was lost. If the policy trusts, only the use of locks makes it poll then.
 */
const endPoll = (policy: Policy, state: State, now: number): Transition => {
  if (state.poll === "Stale" || state.doubt === "Raised") return poll({ ...state, poll: "None" })
  const { millis, trusts } = policy
  const left = trusts && state.server === undefined ? 0 : millisLeft(policy, state, now)
  const pause = left > 0 ? Math.min(left, Math.max(100, millis / 10)) : trusts ? Infinity : Math.max(1_000, millis)
  return [{ ...state, poll: "None", doubt: "None", pollAt: now + pause }, ["Settle"]]
}

/** The place may have another server now. */
const onChange = (state: State, blind: State["blind"], now: number): State => ({
  ...{ ...state, blind },
  ...{ doubt: "None", skippedSlots: 0, pollAt: now }
})

const goBlind = ({ trusts }: Policy, state: State, why: State["blind"]): State =>
  trusts ? { ...state, blind: state.blind ?? why, doubt: "None" } : state

const onAge = (policy: Policy, state: State, age: Age, now: number): State => {
  const id = `${age.run} ${age.former} ${age.history} ${policy.losesWithData ? age.createdAt : ""}`
  const dated = !policy.trusts ? now - age.watchedMillis : age.replacedAt > 0 ? now - age.replacedMillis : -Infinity
  // The process reads the time once. Only evidence that it has lacked so far changes it.
  const since = age.isKnown && state.server && state.server.since > -Infinity ? state.server.since : dated
  const blind = state.blind === "NoNote" ? undefined : state.blind
  const next: State = { ...state, server: { ...age, id, since }, seenAt: now, refusal: undefined, blind }
  if (id !== state.server?.id || expectsGrace(policy, next, now)) return { ...next, doubt: "None" }
  // Scripts meet other servers than the polls do, so a grace would never end.
  return state.doubt === "Polled" ? goBlind(policy, next, "Shards") : next
}
