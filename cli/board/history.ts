/** Derives the history of each key from repeated observations. */
import * as Duration from "effect/Duration"
import type { Holder, Inspection } from "../shared/view.js"
import { holdersOf, isExpired, isWorking, nameOf, rowOf, showKey } from "../shared/view.js"
import type { Description, Holding, KeyState, Span } from "./messages.js"
import { unused } from "./messages.js"

/** A holder at work, as it was last seen. */
interface Lease {
  readonly holding: Holding
  readonly heldFor: number
  readonly remaining: number
  /** For each of the last two renewals that the board has seen, the least time that the lease can have had left. */
  readonly renewals: ReadonlyArray<number>
}

export interface Track {
  /** The object stays the same until its content changes. */
  readonly state: KeyState
  readonly leases: ReadonlyArray<Lease>
}

/** Tracks by their `id`. */
export type Tracks = ReadonlyMap<string, Track>

export interface Poll {
  /** When this observation has ended, and when the one before it began. */
  readonly now: number
  readonly previous: number
  /** Whether the connection has failed in between, so that Redis may have lost its data. */
  readonly isAfterOutage: boolean
}

const retentionMillis = { released: 60_000, unknown: 600_000, lost: 3_600_000 }

/** Two observations of the same moment can differ by this. */
const toleranceMillis = 1000

/** Redis rounds the age of a lease and its remaining time separately. */
const roundingMillis = 5

const startOf = ({ heldFor }: Holder, now: number): number => now - Duration.toMillis(heldFor)

const isSameRun = ({ from, name }: Holding, leader: Holder, now: number): boolean =>
  name === nameOf(leader) && Math.abs(from - startOf(leader, now)) < toleranceMillis

/** A flight has no fencing token, so its process and its start identify it. */
const identityOf = (holder: Holder, leases: ReadonlyArray<Lease>, now: number): number =>
  holder.fencingToken ?? leases.find(({ holding }) => isSameRun(holding, holder, now))?.holding.from ??
    startOf(holder, now)

const identify = ({ fencingToken, from }: Holding): number => fencingToken ?? from

const leaseOf = (known: Lease | undefined, holder: Holder, now: number): Lease => {
  const heldFor = Duration.toMillis(holder.heldFor)
  const remaining = Duration.toMillis(holder.remaining)
  const expiresAt = now + remaining
  if (known === undefined) {
    const holding = { fencingToken: holder.fencingToken, name: nameOf(holder), from: now - heldFor, expiresAt }
    return { holding, heldFor, remaining, renewals: [] }
  }
  const withoutRenewal = known.remaining - (heldFor - known.heldFor)
  const added = remaining - withoutRenewal
  // A renewal adds a third of the ttl.
  const renewals = added > remaining / 4 ? [...known.renewals.slice(-1), withoutRenewal] : known.renewals
  const holding = Math.abs(added) > roundingMillis ? { ...known.holding, expiresAt } : known.holding
  return { holding, heldFor, remaining, renewals }
}

/**
 * Whether the holder has renewed, and then let its lease run lower than before. It takes two renewals, because an
 * `extend` looks like one. In a long gap, even an overdue holder may have recovered and finished.
 */
const hasStoppedRenewing = ({ remaining, renewals }: Lease, gap: number): boolean => {
  const least = Math.min(...renewals)
  return renewals.length === 2 && remaining <= least && gap <= 2 * least
}

/** `rest` is what Redis still lists of the holder, which is a reservation or an expired lease. */
const howEnded = (lease: Lease, rest: Holder | undefined, { isAfterOutage, now, previous }: Poll) => {
  if (rest !== undefined) return rest.isKept ? "released" : "lost"
  if (isAfterOutage) return "unknown"
  const gap = now - previous
  if (lease.remaining > gap) return "released"
  return hasStoppedRenewing(lease, gap) ? "lost" : "unknown"
}

const end = (lease: Lease, rest: Holder | undefined, poll: Poll): Holding => {
  const how = howEnded(lease, rest, poll)
  const until = how === "unknown" ? poll.previous : Math.min(poll.now, poll.previous + lease.remaining)
  return { ...lease.holding, until, end: { how, noticedAt: poll.now } }
}

const labelOf = (holder: Holder): string =>
  [
    ...holder.metadata === "" ? [] : [nameOf(holder)],
    `fencing token ${holder.fencingToken}`,
    ...holder.isKept ? ["a reservation"] : isExpired(holder) ? ["an expired lease"] : []
  ].join(", ")

const describe = (inspection: Inspection, now: number): Description => {
  const { key, kind, notes, usage, waiting } = rowOf(inspection)
  const holders = holdersOf(inspection)
  const occupants = holders.flatMap((holder) => {
    const { fencingToken, isKept, remaining } = holder
    const reservation = isKept ? { from: startOf(holder, now), until: now + Duration.toMillis(remaining) } : undefined
    return fencingToken === undefined ? [] : [{ fencingToken, label: labelOf(holder), reservation }]
  })
  const idle = holders.filter((one) => !isWorking(one))
    .map((one) => `${nameOf(one)} (${one.isKept ? "reserved" : "expired"})`)
  return { key, kind, keyText: showKey(key), usage, notes, idle, occupants, waiting }
}

const queuesAfter = (queues: ReadonlyArray<Span>, waiting: number, now: number): ReadonlyArray<Span> => {
  const kept = queues.filter(({ until = now }) => now - until < retentionMillis.released)
  const last = kept.at(-1)
  if (last === undefined || last.until !== undefined) return waiting > 0 ? [...kept, { from: now }] : kept
  return waiting > 0 ? kept : [...kept.slice(0, -1), { ...last, until: now }]
}

const areSame = <A>(one: ReadonlyArray<A>, other: ReadonlyArray<A>): boolean =>
  one.length === other.length && one.every((item, i) => item === other[i])

/** Leaves out the times of reservations, which differ a little in each observation. */
const textOf = ({ notes, occupants, usage, waiting }: Description): string =>
  JSON.stringify([notes, occupants.map(({ label }) => label), usage, waiting])

const advance = ({ leases, state }: Track, inspection: Inspection | undefined, poll: Poll): Track => {
  const { now } = poll
  const before = new Map(leases.map((lease) => [identify(lease.holding), lease]))
  const seen = new Map((inspection ? holdersOf(inspection) : []).map((one) => [identityOf(one, leases, now), one]))
  const next = [...seen].filter(([, holder]) => isWorking(holder)).map(([identity, holder]): Lease => {
    const known = before.get(identity)
    before.delete(identity)
    return leaseOf(known, holder, now)
  })
  const holdings = [
    ...state.holdings.filter(({ end }) => end !== undefined && now - end.noticedAt < retentionMillis[end.how]),
    ...[...before].map(([identity, lease]) => end(lease, seen.get(identity), poll)),
    ...next.map(({ holding }) => holding)
  ]
  const described = { ...state, ...inspection ? describe(inspection, now) : unused }
  const queues = queuesAfter(state.queues, described.waiting, now)
  const isUnchanged = textOf(described) === textOf(state) && areSame(holdings, state.holdings) &&
    areSame(queues, state.queues)
  return { state: isUnchanged ? state : { ...described, holdings, queues }, leases: next }
}

/** Updates the tracks with a new observation. */
export const observe = (tracks: Tracks, seen: ReadonlyArray<Inspection>, poll: Poll): Tracks => {
  const next = new Map<string, Track>()
  for (const inspection of seen) {
    const id = `${inspection.kind} ${inspection.key}`
    const known = tracks.get(id) ??
      { state: { ...describe(inspection, poll.now), id, holdings: [], queues: [] }, leases: [] }
    next.set(id, advance(known, inspection, poll))
  }
  for (const [id, known] of tracks) {
    if (next.has(id)) continue
    const track = advance(known, undefined, poll)
    if (track.state.holdings.length > 0) next.set(id, track)
  }
  return next
}
