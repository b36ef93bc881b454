/** Walks through `flightMachine.ts`. Any event may occur at any moment, but a job ends only after it has begun. */
import * as FastCheck from "fast-check"
import * as Machine from "../../../src/internal/flight/flightMachine.js"
import type {
  FlightAction,
  FlightInput,
  FlightMoment,
  FlightState,
  FlightTerms
} from "../../../src/internal/flight/flightMachine.js"
import { cancelled } from "../../../src/internal/flight/payload.js"
import * as Errors from "../../../src/internal/port/errors.js"
import type { FlightAnswer, JoinAnswer, Outcome, Stored } from "../../../src/internal/port/flightStore.js"

export const states: ReadonlyArray<FlightState["_tag"]> = [
  "Joining",
  "Following",
  "Fetching",
  "Leading",
  "Stopping",
  "Finishing",
  "Alone",
  "Ended"
]

const terms: FlightTerms = { ttlMillis: 3_000, keepMillis: 0, commandTimeoutMillis: 1_000 }

const cancellation: Outcome = { _tag: "Outcome", payload: cancelled, finishedAt: 0 }

const remainingMillis = FastCheck.constantFrom(1, terms.ttlMillis)
const answer: FastCheck.Arbitrary<JoinAnswer | FlightAnswer> = FastCheck.oneof(
  FastCheck.tuple(remainingMillis, FastCheck.constantFrom(0, 1)).map(([remainingMillis, followers]) => (
    { _tag: "Leads", remainingMillis, followers, isForgotten: false } as const
  )),
  remainingMillis.map((
    remainingMillis
  ) => ({ _tag: "Follows", remainingMillis, leaderEndsMillis: 500, isForgotten: false } as const)),
  FastCheck.constantFrom<JoinAnswer | FlightAnswer>(
    { _tag: "Stored", finishedAt: 0 },
    { _tag: "Gone" },
    { _tag: "Outcome", payload: "", finishedAt: 0 },
    cancellation,
    { _tag: "Cached", run: "r", payload: "" },
    { _tag: "Failed", error: Errors.queueEntryExpired(9_000) }
  )
)

interface Happening {
  /** The time since the previous step. */
  readonly after: number
  readonly subscribed: boolean
  readonly waitsForConnection: boolean
  readonly resumesPush: boolean
  readonly eventAt: (now: number, token: string) => FlightInput
}

const happening: FastCheck.Arbitrary<Happening> = FastCheck.record({
  after: FastCheck.constantFrom(0, 1, 1_000, 3_500, 10_000),
  subscribed: FastCheck.boolean(),
  waitsForConnection: FastCheck.boolean(),
  resumesPush: FastCheck.boolean(),
  eventAt: FastCheck.oneof(
    {
      weight: 6,
      arbitrary: FastCheck.tuple(answer, FastCheck.constantFrom(0, 500)).map(
        ([answer, took]) => (now: number, token: string): FlightInput => ({
          _tag: "Answered",
          token,
          sentAt: now - took,
          calls: 1,
          answer
        })
      )
    },
    {
      weight: 1,
      arbitrary: FastCheck.constantFrom<Outcome | Stored>(
        { _tag: "Outcome", payload: "", finishedAt: 0 },
        cancellation,
        { _tag: "Stored", finishedAt: 0 }
      ).map((end) => (_now: number, token: string): FlightInput => ({ _tag: "Notified", token, end }))
    },
    { weight: 4, arbitrary: FastCheck.constant((): FlightInput => ({ _tag: "Due" })) },
    {
      weight: 8,
      arbitrary: FastCheck.constantFrom<FlightInput>(
        { _tag: "RecheckNeeded" },
        { _tag: "Wanted" },
        { _tag: "Unwanted" },
        { _tag: "JobEnded", produced: { payload: "", keepMillis: 0 } },
        { _tag: "JobEnded", produced: { payload: "", keepMillis: 1_000 } },
        { _tag: "JobEnded", produced: { payload: "", keepMillis: 0, endsCache: true } },
        { _tag: "Overdue" },
        { _tag: "Finished", answer: { _tag: "Accepted" } },
        { _tag: "Finished", answer: { _tag: "Forgotten", forgottenAt: 0 } },
        { _tag: "Finished", answer: { _tag: "Superseded" } },
        { _tag: "Finished", answer: cancellation },
        { _tag: "FinishFailed", error: Errors.queueEntryExpired(9_000), isFinal: false, isAwaited: false },
        { _tag: "FinishFailed", error: Errors.queueEntryExpired(9_000), isFinal: false, isAwaited: true },
        { _tag: "FinishFailed", error: Errors.queueEntryExpired(9_000), isFinal: true, isAwaited: true },
        { _tag: "Closed" }
      ).map((event) => () => event)
    }
  )
})

export const walk = FastCheck.tuple(FastCheck.boolean(), FastCheck.array(happening, { maxLength: 16 }))

export interface FlightMove {
  readonly before: FlightState
  readonly event: FlightInput
  readonly after: FlightState
  readonly actions: ReadonlyArray<FlightAction>
}

export interface FlightWalk {
  readonly opening: ReadonlyArray<FlightAction>
  readonly moves: ReadonlyArray<FlightMove>
}

export const follow = ([alone, happenings]: readonly [boolean, ReadonlyArray<Happening>]): FlightWalk => {
  let now = 0
  let tokens = 0
  const moment = (subscribed: boolean, waitsForConnection = true, resumesPush = false): FlightMoment => ({
    ...{ now, subscribed, token: `t${++tokens}`, waitsForConnection, calls: 1, resumesPush }
  })
  const [first, opening] = Machine.open(alone, moment(true))
  let state = first
  const moves = happenings.map(({ after, eventAt, resumesPush, waitsForConnection, subscribed }) => {
    now += after
    const event = eventAt(now, Machine.tokenOf(state) ?? "")
    const before = state
    const [next, actions] = Machine.step(terms, before, event, moment(subscribed, waitsForConnection, resumesPush))
    state = next
    return { before, event, after: next, actions }
  })
  return { opening, moves }
}
