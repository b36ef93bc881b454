/** A flight store that answers when the test says so, and an engine on it: see ../lease/fakeStore.ts. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { BackendError } from "../../../src/DlockError.js"
import { awaitOutcome } from "../../../src/internal/flight/awaitOutcome.js"
import type { Caller, CallerTerms } from "../../../src/internal/flight/caller.js"
import * as Flights from "../../../src/internal/flight/flightEngine.js"
import type { JobResult } from "../../../src/internal/flight/flightMachine.js"
import type {
  FinishAnswer,
  FinishRequest,
  FlightAnswer,
  FlightEvent,
  FlightItem,
  FlightStore,
  JoinAnswer,
  JoinRequest,
  Outcome,
  Relayed,
  RelayRequest
} from "../../../src/internal/port/flightStore.js"
import { Inbox } from "../../../src/internal/port/inbox.js"
import type { Gone } from "../../../src/internal/port/store.js"
import { commandTimeoutMillis, settleFibers, ttlMillis, verb } from "../lease/fakeStore.js"

interface Part {
  readonly id: string
  readonly token: string
}

/** An engine on a hand-driven store, subscribed. The server's clock shows `serverMillis` more than the local one. */
export const setup = Effect.gen(function*() {
  /** While it is down, a join waits without being sent. */
  const connection = { isUp: true }
  const inbox = new Inbox<FlightEvent>()
  const join = verb<JoinRequest, JoinAnswer>()
  const refresh = verb<ReadonlyArray<FlightItem>, ReadonlyArray<FlightAnswer>>()
  const finish = verb<FinishRequest, FinishAnswer>()
  const refuse = verb<Part, void>()
  const leave = verb<Part, void>()
  const fetch = verb<Part, Outcome | Gone>()
  const confirm = verb<ReadonlyArray<Part>, void>()
  const relay = verb<RelayRequest, Relayed>()
  let ahead = 0
  const store: FlightStore = {
    inbox,
    probe: Effect.void,
    join: (request) => {
      if (connection.isUp) request.onSend?.()
      return join.call(request)
    },
    confirm: confirm.call,
    refresh: refresh.call,
    finish: finish.call,
    refuse: refuse.call,
    leave: leave.call,
    fetch: fetch.call,
    readCached: () => Effect.die("not used here"),
    relay: relay.call,
    forget: () => Effect.die("not used here"),
    cancel: () => Effect.die("not used here"),
    inspect: () => Effect.die("not used here"),
    serverMillisAtMost: (_id, localMillis) => localMillis + 1 + ahead
  }
  /** What the store has learned of the server's clock last. */
  const clock = {
    serverIsAhead: (millis: number) => {
      ahead = millis
    }
  }
  let tokens = 0
  const flights = yield* Flights.make({
    store,
    commandTimeoutMillis,
    tokens: { make: () => `token-${++tokens}`, isOwn: (token) => token.startsWith("token-") },
    refused: "refused",
    interrupted: "interrupted",
    toPublicError: (error) => error
  })
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => [join, refresh, finish, refuse, leave, fetch, confirm, relay].forEach((verb) => verb.hangUp()))
  )
  /** Sends a message, and lets it arrive. */
  const send = (event: FlightEvent) => Effect.andThen(Effect.sync(() => inbox.offer(event)), settleFibers)
  yield* send({ _tag: "Subscribed" })

  const start = Edition.starter<never>(yield* Effect.withFiber<Edition.AnyFiber>((fiber) => Effect.succeed(fiber)))
  /** A caller whose job ends when the test says so. */
  const call = (
    { alone, cleanup = Effect.void, id = "id", onLeave = () => {}, viewer, yieldsFirst = false, ...terms }:
      & Partial<CallerTerms>
      & Pick<Caller, "viewer">
      & {
        readonly cleanup?: Effect.Effect<void>
        readonly alone?: boolean
        readonly id?: string
        readonly onLeave?: () => void
        /** Whether the fiber of the job yields before its first step. */
        readonly yieldsFirst?: boolean
      } = {}
  ) =>
    Effect.gen(function*() {
      const produced = yield* Deferred.make<JobResult>()
      let started = 0
      let onGo = (): void => {}
      let interrupted = 0
      const job = Deferred.await(produced).pipe(
        Effect.onInterrupt(() => Effect.andThen(Effect.sync(() => interrupted++), cleanup))
      )
      const caller: Caller = {
        id,
        terms: {
          ...{ ttlMillis, retentionMillis: 15_000, keepMillis: 0, acceptsFailure: false, runsAlone: false },
          ...{ maxRunMillis: Infinity, ...terms }
        },
        rejected: [],
        arrivedAt: flights.now(),
        number: ++flights.calls,
        onLeave,
        viewer,
        startJob: ({ onResult, onStart }) => {
          started++
          const fiber = start(Effect.map(job, onResult))
          if (!yieldsFirst) onStart(fiber)
          onGo()
          return fiber
        }
      }
      const end = (payload: string) =>
        Effect.andThen(Deferred.succeed(produced, { payload, keepMillis: 0 }), settleFibers)
      const fiber = yield* Effect.forkChild(Effect.map(awaitOutcome(flights, caller, alone), ({ outcome }) => outcome))
      yield* settleFibers
      return {
        fiber,
        started: () => started,
        interrupted: () => interrupted,
        /** What happens in the first step of its job. */
        onGo: (what: () => Effect.Effect<void>) =>
          Effect.sync(() => {
            onGo = () => void start(Effect.suspend(what))
          }),
        /** The job ends. */
        end,
        /** The job ends, and the store accepts its outcome. */
        finish: (payload: string) =>
          end(payload).pipe(
            Effect.andThen(finish.next),
            Effect.tap((asked) => Effect.sync(() => asked.reply(accepted))),
            Effect.andThen(settleFibers)
          )
      }
    })
  return { flights, join, refresh, finish, refuse, leave, fetch, confirm, relay, send, call, clock, connection }
})

export const accepted = { _tag: "Accepted" } as const

export const leads = (followers = 0, remainingMillis = ttlMillis) =>
  ({ _tag: "Leads", remainingMillis, followers, isForgotten: false }) as const

export const follows = (leaderEndsMillis = ttlMillis, remainingMillis = ttlMillis) =>
  ({ _tag: "Follows", remainingMillis, leaderEndsMillis, isForgotten: false }) as const

export const outcome = (payload: string, finishedAt = 0) => ({ _tag: "Outcome", payload, finishedAt }) as const

export const isWaiting = (fiber: Fiber.Fiber<unknown, unknown>) =>
  Effect.map(TestEdition.poll(fiber), (exit) => exit._tag === "None")

export const payloadOf = (fiber: Fiber.Fiber<{ readonly payload: string }, BackendError>) =>
  Effect.map(Fiber.join(fiber), (landing) => landing.payload)
