/** Polls Redis for all held locks and waiters, and reports what has changed. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Dlock from "../../src/Dlock.js"
import { formatError } from "../shared/errors.js"
import type { Tracks } from "./history.js"
import { changesOf, observe } from "./history.js"
import type { Change } from "./messages.js"

const minPauseMillis = 300

export class Poller {
  private tracks: Tracks = new Map()
  private polledAt = 0
  private problem: string | undefined

  constructor(readonly options: Dlock.ListOptions) {}

  /** Everything that is known, for a new page. */
  snapshot(): Change {
    return { now: this.polledAt, problem: this.problem, ...changesOf(new Map(), this.tracks) }
  }

  readonly poll = Effect.gen({ self: this }, function*() {
    const seen = yield* Stream.runCollect(Dlock.list(this.options))
    const now = yield* Clock.currentTimeMillis
    const before = this.tracks
    this.tracks = observe(before, seen, { now, gap: now - this.polledAt })
    this.polledAt = now
    this.problem = undefined
    return { now, problem: undefined, ...changesOf(before, this.tracks) } satisfies Change
  })

  /** Pauses for as long as an observation takes, so that a long list keeps Redis busy half of the time at most. */
  readonly run = (onChange: (change: Change) => Effect.Effect<void>) =>
    Effect.gen({ self: this }, function*() {
      const startedAt = yield* Clock.currentTimeMillis
      const change = yield* Effect.catch(this.poll, (error) => this.fail(formatError(error)))
      yield* onChange(change)
      const tookMillis = change.now - startedAt
      yield* Effect.sleep(Math.max(minPauseMillis, this.problem === undefined ? tookMillis : 0))
    }).pipe(Effect.forever)

  private fail(problem: string): Effect.Effect<Change> {
    this.problem = problem
    return Effect.map(Clock.currentTimeMillis, (now) => ({ now, problem, states: [], gone: [] }))
  }
}
