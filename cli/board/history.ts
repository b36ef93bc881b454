/** Derives the history of each key from repeated observations. */
import * as Duration from "effect/Duration"
import type { Inspection } from "../shared/view.js"
import { holdersOf, usageOf, waitingIn } from "../shared/view.js"
import type { Change, Holding, KeyState } from "./messages.js"

export interface Track {
  /** The object stays the same until its content changes. */
  readonly state: KeyState
  /** Since when each waiter has waited. The first waiter is served first. */
  readonly queue: ReadonlyArray<number>
  /** When the first lease ends, unless it is renewed. */
  readonly leaseEnd: number
  /** Whether all holders had finished their work when last seen. */
  readonly isDone: boolean
  /** The longest observed time on a lease, which is about its ttl. */
  readonly ttlEstimate: number
}

/** Tracks by their `id`. */
export type Tracks = ReadonlyMap<string, Track>

/** How long to keep ended holds, and lost ones. */
const retentionMillis = { released: 60_000, lost: 3_600_000 }

/** Two observations of the same moment can differ by this. */
const toleranceMillis = 1000

/** A flight has no fencing token, so its start identifies it. */
const isSame = (one: Holding, other: Holding): boolean =>
  one.fencingToken === other.fencingToken &&
  (one.fencingToken !== undefined || Math.abs(one.from - other.from) < toleranceMillis)

interface PollTime {
  readonly now: number
  /** The time since the last observation. */
  readonly gap: number
}

/**
 * Marks the holdings that are no longer present as ended, and drops old ones. A holding counts as lost if its lease has
 * run out.
 */
const closeEndedHoldings = (
  { isDone, leaseEnd, ttlEstimate, state }: Track,
  present: ReadonlyArray<Holding>,
  { gap, now }: PollTime
) =>
  state.holdings.map((holding): Holding => {
    if (holding.until !== undefined || present.some((one) => isSame(one, holding))) return holding
    // A renewed lease never comes near its end. After a long gap, the holder may have released it instead.
    const isLost = !isDone && leaseEnd <= now && gap < ttlEstimate / 2
    return { ...holding, until: now, ...isLost && { isLost } }
  }).filter(({ isLost, until = now }) => now - until < (isLost ? retentionMillis.lost : retentionMillis.released))

const advance = (track: Track, inspection: Inspection | undefined, time: PollTime): Track => {
  const { now } = time
  const { queue, state } = track
  const holders = inspection === undefined ? [] : holdersOf(inspection).map((holder) => ({
    fencingToken: holder.fencingToken,
    metadata: holder.metadata,
    from: now - Duration.toMillis(holder.heldFor),
    leaseEnd: now + Duration.toMillis(holder.remaining),
    isKept: holder.isKept === true
  })).filter(({ leaseEnd }) => leaseEnd > now)
  const waiting = inspection === undefined ? 0 : waitingIn(inspection)
  const usage = inspection && usageOf(inspection)
  const present = holders.map(({ isKept: _kept, leaseEnd: _end, ...holder }): Holding => ({ ...holder, waited: 0 }))
  const open = state.holdings.filter(({ until }) => until === undefined)
  const added = present.filter((one) => !open.some((other) => isSame(one, other)))
    .map((one, i) => ({ ...one, waited: Math.max(0, one.from - (queue[i] ?? one.from)) }))
  const stillWaiting = queue.slice(added.length, added.length + waiting)
  const next = [...stillWaiting, ...Array.from({ length: waiting - stillWaiting.length }, () => now)]
  const holdings = [...closeEndedHoldings(track, present, time), ...added]
  const ends = holders.map(({ leaseEnd }) => leaseEnd)
  const isUnchanged = usage === state.usage && waiting === state.waiting && next[0] === state.waitingSince &&
    holdings.length === state.holdings.length && holdings.every((one, i) => one === state.holdings[i])
  return {
    state: isUnchanged ? state : { ...state, usage, waiting, waitingSince: next[0], holdings },
    queue: next,
    leaseEnd: Math.min(...ends),
    isDone: holders.every(({ isKept }) => isKept),
    ttlEstimate: Math.max(track.ttlEstimate, ...ends.map((end) => end - now))
  }
}

const newTrack = (id: string, { key, kind }: Inspection): Track => ({
  state: { id, key, kind, usage: undefined, waiting: 0, waitingSince: undefined, holdings: [] },
  queue: [],
  leaseEnd: Infinity,
  isDone: false,
  ttlEstimate: 0
})

/** Updates the tracks with a new observation. */
export const observe = (tracks: Tracks, seen: ReadonlyArray<Inspection>, time: PollTime): Tracks => {
  const next = new Map<string, Track>()
  const keep = (id: string, track: Track) => {
    if (track.state.waiting > 0 || track.state.holdings.length > 0) next.set(id, track)
  }
  const unseen = new Map(tracks)
  for (const inspection of seen) {
    const id = `${inspection.kind} ${inspection.key}`
    keep(id, advance(unseen.get(id) ?? newTrack(id, inspection), inspection, time))
    unseen.delete(id)
  }
  for (const [id, track] of unseen) keep(id, advance(track, undefined, time))
  return next
}

/** The changes that turn the earlier tracks into the later ones. */
export const changesOf = (before: Tracks, after: Tracks): Pick<Change, "states" | "gone"> => ({
  states: [...after].flatMap(([id, { state }]) => before.get(id)?.state === state ? [] : [state]),
  gone: [...before.keys()].filter((id) => !after.has(id))
})
