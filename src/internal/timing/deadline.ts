/**
 * When a lease or a place in the queue ends, by the clock of this process.
 *
 * The store reports the remaining time. That time counts from before the command was sent (R5, local deadlines). Two
 * limits apply, and the earlier one wins (R43, refresh schedule):
 *
 * - The longest time for which an answered command has asked. A server whose clock was set back reports more than that.
 * - The time in the answer to the newest command. It can be shorter than before if the server's clock was set forward,
 *   or if a promoted replica knows an earlier end.
 */
import type { JoinAnswer } from "../port/flightStore.js"
import type { AcquireAnswer } from "../port/store.js"

/** How far two clocks can differ after that time: by 1 %, and by 2 ms for rounding. */
const drift = (millis: number): number => millis * 0.01 + 2

/** The local end of something that lasts for `remainingMillis` according to a command that was sent at `sentAt`. */
export const localEnd = (sentAt: number, remainingMillis: number): number =>
  sentAt + remainingMillis - drift(remainingMillis)

/**
 * When to refresh: after a third of the requested time, or earlier if the store reports less (R43, refresh schedule).
 */
export const nextRefreshAt = (sentAt: number, remainingMillis: number, requestedMillis: number): number =>
  sentAt + Math.min(remainingMillis, requestedMillis) / 3

export interface RefreshSchedule {
  readonly refreshAt: number
  /** When the pending refresh was due. Undefined without a pending refresh. */
  readonly refreshingSince: number | undefined
}

/** An answer ends the pending refresh, unless it belongs to an older command. */
export const endsRefresh = ({ refreshingSince }: RefreshSchedule, sentAt: number): boolean =>
  refreshingSince !== undefined && sentAt >= refreshingSince

/**
 * The schedule after the answer to a command from `sentAt`, which calls for a refresh at `at`. Only the answer to the
 * pending refresh can postpone the next one, because a message may have made that due (R43, refresh schedule).
 */
export const reschedule = (schedule: RefreshSchedule, sentAt: number, at: number): RefreshSchedule => {
  const { refreshAt, refreshingSince } = schedule
  if (endsRefresh(schedule, sentAt)) return { refreshAt: at, refreshingSince: undefined }
  return { refreshAt: refreshingSince === undefined ? Math.min(refreshAt, at) : refreshAt, refreshingSince }
}

/** A refresh that is pending was sent too early to show what has just happened, so it does not count. */
export const dueAt = (now: number): RefreshSchedule => ({ refreshAt: now, refreshingSince: undefined })

export class Deadline {
  constructor(private requested = -Infinity, private reported = -Infinity, private reportedAt = -Infinity) {}

  /** The earliest end of several leases that end together. */
  static earliest(all: ReadonlyArray<Deadline>): Deadline {
    return new Deadline(
      Math.min(...all.map(({ requested }) => requested)),
      Math.min(...all.map(({ reported }) => reported)),
      Math.max(...all.map(({ reportedAt }) => reportedAt))
    )
  }

  /** A deadline that has passed, until a command that is sent from `now` on is answered. */
  static unknownSince(now: number): Deadline {
    return new Deadline(-Infinity, -Infinity, now)
  }

  get at(): number {
    return Math.min(this.requested, this.reported)
  }

  /** The deadline after the answer to a command that was sent at `sentAt` and asked for `requestedMillis`. */
  after(sentAt: number, remainingMillis: number, requestedMillis: number): Deadline {
    const isNewest = sentAt >= this.reportedAt
    return new Deadline(
      Math.max(this.requested, localEnd(sentAt, Math.min(remainingMillis, requestedMillis))),
      isNewest ? localEnd(sentAt, remainingMillis) : this.reported,
      isNewest ? sentAt : this.reportedAt
    )
  }
}

/**
 * Consecutive leases that expired before their caller could use them. One of them can come from a pause of this
 * process, but a long streak means that the ttl is shorter than the round trip.
 */
export interface ExpiredOnArrivalStreak {
  readonly since: number
  readonly tookMillis: number
}

/** Continues or ends the streak. `hasExpired` is about the lease that was requested at `beganAt`. */
export const nextStreak = (
  before: ExpiredOnArrivalStreak | undefined,
  hasExpired: boolean,
  beganAt: number,
  now: number
): ExpiredOnArrivalStreak | undefined =>
  hasExpired ? { since: before?.since ?? now, tookMillis: now - beganAt } : undefined

/** Continues or ends the streak after an answer to a request that was sent at `sentAt`. */
export const streakAfter = (
  before: ExpiredOnArrivalStreak | undefined,
  sentAt: number,
  now: number,
  answer: AcquireAnswer | JoinAnswer
): ExpiredOnArrivalStreak | undefined => {
  const hasExpired = "remainingMillis" in answer
    ? localEnd(sentAt, answer.remainingMillis) <= now
    : answer._tag === "Gone"
  return nextStreak(before, hasExpired, sentAt, now)
}

/** Whether the streak has lasted for so long that another attempt is pointless. */
export const shouldGiveUp = (
  streak: ExpiredOnArrivalStreak | undefined,
  now: number,
  commandTimeoutMillis: number
): streak is ExpiredOnArrivalStreak => streak !== undefined && now >= streak.since + commandTimeoutMillis
