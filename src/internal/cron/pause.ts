/** Pauses and resumes a cron job (R93, pauses). */
import type * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import { InvalidKeyError } from "../../DlockError.js"
import type { CronStatus } from "../../Singleton.js"
import { finiteMillis } from "../api/options/durations.js"
import { pausedUntilOf } from "../port/cronRecord.js"
import * as Key from "../port/key.js"
import type { Store } from "../port/store.js"
import { statusOf } from "./listing.js"
import { retentionMillis } from "./rules/due.js"

/** The order comes from the read, so a request that arrives late cannot undo a later call. */
const replacePause = (store: Store, key: string, untilOf: (now: number) => number) =>
  Effect.gen(function*() {
    const before = yield* store.advance(yield* Effect.fromResult(Key.validate(key)))
    const { now, record } = before
    if (record === undefined) return yield* Effect.fail(new InvalidKeyError({ key, reason: "NoCronJob" }))
    const pause = { order: Math.max(now, (before.pause?.order ?? 0) + 1), until: untilOf(now) }
    const expiresAt = Math.max(now, record.next, pause.until) + retentionMillis
    const after = yield* store.advance(key, { record, expiresAt, pause })
    return { before, status: statusOf(key, after.record ?? record, after) }
  })

export const pause = (
  store: Store,
  key: string,
  duration: Edition.DurationInput
): Effect.Effect<CronStatus, BackendError | InvalidKeyError> =>
  Effect.suspend(() => {
    const millis = Math.ceil(finiteMillis("duration", duration))
    return Effect.map(replacePause(store, key, (now) => now + millis), ({ status }) => status)
  })

export const resume = (store: Store, key: string): Effect.Effect<boolean, BackendError | InvalidKeyError> =>
  Effect.map(replacePause(store, key, () => 0), ({ before }) => pausedUntilOf(before) !== undefined)
