/** Walks through `leaseMachine.ts`: anything may happen at any moment. */
import * as FastCheck from "fast-check"
import * as Machine from "../../../src/internal/lease/leaseMachine.js"
import type { Attempt, LeaseAction, LeaseInput, LeaseState } from "../../../src/internal/lease/leaseMachine.js"
import * as Errors from "../../../src/internal/port/errors.js"
import type { Answer } from "../../../src/internal/port/store.js"
import { leaseTerms } from "../../support/leaseTerms.js"

export const states: ReadonlyArray<LeaseState["_tag"]> = ["Acquiring", "Waiting", "Held", "Ended"]

const ttlMillis = 3_000
const attempt = FastCheck.record({
  renew: FastCheck.boolean(),
  maxHoldMillis: FastCheck.constantFrom(Infinity, 2_000),
  waitUntil: FastCheck.constantFrom(Infinity, 4_000)
}).map(({ maxHoldMillis, renew, waitUntil }): Attempt => ({
  token: "t",
  claims: [{ kind: "lock", key: "k", permits: 1, limit: 1 }],
  terms: leaseTerms({ ttlMillis, renew, maxHoldMillis }),
  waitUntil,
  requestedAt: 0
}))

const fence = FastCheck.constantFrom(7, 8)
const remainingMillis = FastCheck.constantFrom(1, ttlMillis)
const holder = FastCheck.constantFrom(undefined, { endsMillis: 100, fence: 6, metadata: "" })
const waiting = FastCheck.record({
  _tag: FastCheck.constant("Waiting" as const),
  remainingMillis,
  lastFence: FastCheck.constantFrom(6, 7),
  rank: FastCheck.constantFrom(0, 1),
  holder
})
const answer: FastCheck.Arbitrary<Answer> = FastCheck.oneof(
  waiting,
  FastCheck.record({ _tag: FastCheck.constant("Held" as const), remainingMillis, fence }),
  FastCheck.constant<Answer>({ _tag: "Gone" }),
  FastCheck.constant<Answer>({ _tag: "Failed", error: Errors.queueEntryExpired(9_000) })
)

interface Happening {
  /** The time since the previous step. */
  readonly after: number
  readonly subscribed: boolean
  readonly eventAt: (now: number) => LeaseInput
}

const happening: FastCheck.Arbitrary<Happening> = FastCheck.record({
  after: FastCheck.constantFrom(0, 1, 1_000, 5_000),
  subscribed: FastCheck.boolean(),
  eventAt: FastCheck.oneof(
    FastCheck.record({ took: FastCheck.constantFrom(0, 500), remainingMillis, fence }).map(
      ({ fence, remainingMillis, took }) => (now: number): LeaseInput => ({
        _tag: "Granted",
        sentAt: now - took,
        remainingMillis,
        fences: [fence]
      })
    ),
    waiting.map((answer) => (now: number): LeaseInput => ({ _tag: "Queued", sentAt: now, answer })),
    FastCheck.tuple(answer, FastCheck.constantFrom(0, 500)).map(
      ([answer, took]) => (now: number): LeaseInput => ({
        _tag: "Answered",
        sentAt: now - took,
        requestedMillis: ttlMillis,
        answer
      })
    ),
    fence.map((fence) => (): LeaseInput => ({ _tag: "GrantNotified", fence })),
    fence.map((fence) => (): LeaseInput => ({ _tag: "Revoked", fence })),
    fence.map((fence) => (): LeaseInput => ({ _tag: "StopRequested", fence })),
    FastCheck.constantFrom<LeaseInput>(
      { _tag: "OverLimit", limit: 1 },
      { _tag: "RecheckNeeded" },
      { _tag: "Extending", requestedMillis: 2 * ttlMillis },
      { _tag: "Delivered" },
      { _tag: "Due" },
      { _tag: "Withdrawn" },
      { _tag: "RefreshEarly" },
      { _tag: "Checked" },
      { _tag: "Released" },
      { _tag: "FoundLost" },
      { _tag: "CallerLeft" },
      { _tag: "Discarded" },
      { _tag: "Abandoned", reservedUntil: ttlMillis },
      { _tag: "Closed" }
    ).map((event) => () => event),
    FastCheck.constant((now: number): LeaseInput => ({ _tag: "Reserved", at: now + ttlMillis }))
  )
})

export const walk = FastCheck.tuple(attempt, FastCheck.array(happening, { maxLength: 12 }))

export interface LeaseMove {
  readonly attempt: Attempt
  readonly before: LeaseState
  readonly event: LeaseInput
  readonly now: number
  readonly after: LeaseState
  readonly actions: ReadonlyArray<LeaseAction>
}

export const follow = (
  [attempt, happenings]: readonly [Attempt, ReadonlyArray<Happening>]
): ReadonlyArray<LeaseMove> => {
  let state: LeaseState = Machine.acquiring
  let now = 0
  return happenings.map(({ after, eventAt, subscribed }) => {
    now += after
    const event = eventAt(now)
    const before = state
    const [next, actions] = Machine.step(attempt, before, event, {
      now,
      subscribed,
      commandTimeoutMillis: 1_000,
      canWithdraw: true
    })
    state = next
    return { attempt, before, event, now, after: next, actions }
  })
}
