/** Polls Redis for all held locks, waiters and cron jobs, and tells each page what has changed since it last asked. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { isDeepStrictEqual } from "node:util"
import * as Dlock from "../../src/Dlock.js"
import { formatError } from "../shared/errors.js"
import { graceNotice } from "../shared/grace.js"
import { CronJobs } from "./cronJobs.js"
import type { Tracks } from "./history.js"
import { observe } from "./history.js"
import type { Change, CronJob } from "./messages.js"

const minPauseMillis = 300
const maxPauseMillis = 10_000

/** A poll that takes this much more than twice as long as the last one was held up, as by a laptop's sleep. */
const heldUpMillis = 1_000

/** A page that is further behind gets everything. */
const keptPolls = 4

/** The search for other prefixes scans the database once more. */
const emptyTextMillis = 10_000

interface Reading {
  readonly readAt: number
  readonly tracks: Tracks
  readonly cronJobs: ReadonlyArray<CronJob>
}

export class Poller {
  /** The results of the latest polls, the last one first. */
  private polls: ReadonlyArray<Reading> = []
  private startedAt = 0
  private tookMillis = Infinity
  private problem: string | undefined
  private notice = ""
  private hasLostContact = false
  private empty = { text: "", until: -Infinity }
  readonly cronJobs: CronJobs

  constructor(readonly options: Dlock.ListOptions, private readonly describeEmpty: Effect.Effect<string>) {
    this.cronJobs = new CronJobs(options)
  }

  /** A quick restart of Redis makes no poll fail. */
  readonly onDisconnect = (): void => void (this.hasLostContact = true)

  changeSince(known?: number): Change {
    const [{ cronJobs, readAt, tracks } = { readAt: 0, tracks: none, cronJobs: [] }] = this.polls
    const before = this.polls.find(({ readAt }) => readAt === known)
    return {
      readAt,
      problem: this.problem,
      notice: this.notice,
      ifEmpty: cronJobs.length === 0 ? this.empty.text : "No key is held or waited for.",
      states: [...tracks].flatMap(([id, { state }]) => before?.tracks.get(id)?.state === state ? [] : [state]),
      gone: before && [...before.tracks.keys()].filter((id) => !tracks.has(id)),
      cronJobs: isDeepStrictEqual(before?.cronJobs, cronJobs) ? undefined : cronJobs
    }
  }

  /** Returns the pause before the next poll. Within its limits it equals this poll's duration, so Redis is idle half of the time. */
  readonly poll = Effect.gen({ self: this }, function*() {
    const startedAt = yield* Clock.currentTimeMillis
    const hadLostContact = this.hasLostContact || this.problem !== undefined
    this.hasLostContact = false
    const reads = {
      seen: Stream.runCollect(Dlock.list(this.options)),
      cronJobs: this.cronJobs.read,
      notice: graceNotice
    }
    const { cronJobs, notice, seen } = yield* Effect.all(reads, { concurrency: "unbounded" }).pipe(
      Effect.tapError((error) => Effect.sync(() => this.problem = formatError(error)))
    )
    const now = yield* Clock.currentTimeMillis
    const isAfterOutage = hadLostContact || this.hasLostContact
    const wasHeldUp = now - startedAt > 2 * this.tookMillis + heldUpMillis
    this.tookMillis = Math.max(0, now - startedAt)
    if (wasHeldUp) {
      // What it has read may be long out of date, so the next poll takes its place.
      this.hasLostContact = isAfterOutage
      return 0
    }
    const tracks = observe(this.polls[0]?.tracks ?? none, seen, { now, previous: this.startedAt, isAfterOutage })
    if (tracks.size === 0 && cronJobs.length === 0 && now >= this.empty.until) {
      this.empty = { text: yield* this.describeEmpty, until: now + emptyTextMillis }
    }
    this.notice = notice
    this.polls = [{ readAt: now, tracks, cronJobs }, ...this.polls].slice(0, keptPolls)
    this.startedAt = startedAt
    this.problem = undefined
    return Math.min(Math.max(minPauseMillis, this.tookMillis), maxPauseMillis)
  })

  readonly run = Effect.suspend(() => this.poll).pipe(
    Effect.orElseSucceed(() => minPauseMillis),
    Effect.flatMap(Effect.sleep),
    Effect.forever,
    Effect.raceFirst(Effect.suspend(() => this.cronJobs.keepSearching))
  )
}

const none: Tracks = new Map()
