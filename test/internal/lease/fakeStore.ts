/**
 * A lease engine on a store whose answers and messages the test supplies. It tests only the engine's own work. See
 * leaseMachine.test.ts for the effects of an answer or a message.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { LockAcquisitionError } from "../../../src/DlockError.js"
import { BackendError } from "../../../src/DlockError.js"
import * as EngineModule from "../../../src/internal/lease/leaseEngine.js"
import type { Engine, LeaseRequest } from "../../../src/internal/lease/leaseEngine.js"
import type { LeaseTerms } from "../../../src/internal/lease/leaseMachine.js"
import type { LiveLease } from "../../../src/internal/lease/leaseScheduler.js"
import { Inbox } from "../../../src/internal/port/inbox.js"
import type {
  AcquireAnswer,
  AcquireRequest,
  Answer,
  Failed,
  InboxEvent,
  LeaveItem,
  Left,
  Store,
  Target
} from "../../../src/internal/port/store.js"
import { leaseTerms } from "../../support/leaseTerms.js"

/** A call that waits for its answer. */
export interface Asked<In, Out> {
  readonly input: In
  readonly reply: (answer: Out) => void
  readonly fail: (reason?: BackendError["reason"], cause?: Error) => void
}

type Refresh = Parameters<Store["refresh"]>[0]

/** The calls of one verb. */
export const verb = <In, Out>() => {
  const calls: Array<Asked<In, Out>> = []
  const open: Array<() => void> = []
  let hungUp = false
  const call = (input: In) =>
    Effect.callback<Out, BackendError>((resume) => {
      const fail = (reason: BackendError["reason"] = "Unreachable", cause = new Error("cut")) =>
        resume(
          Effect.fail(new BackendError({ operation: "test", reason, outcome: "Unknown", cause }))
        )
      if (hungUp) return fail()
      open.push(fail)
      calls.push({ input, reply: (answer) => resume(Effect.succeed(answer)), fail })
    })
  const take = (patience: number): Effect.Effect<Asked<In, Out>> =>
    Effect.suspend(() => {
      const first = calls.shift()
      if (first) return Effect.succeed(first)
      return patience === 0
        ? Effect.die(new Error("the engine sent nothing"))
        : Effect.andThen(Effect.yieldNow, take(patience - 1))
    })
  /** The test has ended: from now on every call fails, and so do those without an answer. */
  const hangUp = () => {
    hungUp = true
    open.forEach((fail) => fail())
  }
  /** `next` is the oldest call that the test has not taken yet. */
  return { call, next: take(1_000), calls, hangUp }
}

const makeHands = Effect.gen(function*() {
  const inbox = new Inbox<InboxEvent>()
  const acquire = verb<AcquireRequest, AcquireAnswer>()
  const refresh = verb<Refresh, ReadonlyArray<Answer>>()
  const leave = verb<ReadonlyArray<LeaveItem>, ReadonlyArray<Left | Failed>>()
  const lower = verb<{ readonly target: Target; readonly token: string; readonly permits: number }, Answer>()
  const store: Store = {
    acquire: (request) => Effect.map(acquire.call(request), (answer) => ({ answer, formerLimits: [] })),
    refresh: refresh.call,
    leave: leave.call,
    lower: (target, token, permits) => lower.call({ target, token, permits }),
    advance: () => Effect.die("not used here"),
    raiseFence: () => Effect.die("not used here"),
    revoke: () => Effect.die("not used here"),
    servers: Effect.die("not used here"),
    inspect: () => Effect.die("not used here"),
    inbox,
    probe: Effect.void
  }
  /** Sends a message, and lets it arrive. */
  const send = (event: InboxEvent) => Effect.andThen(Effect.sync(() => inbox.offer(event)), settleFibers)
  return { store, acquire, refresh, leave, lower, send }
})

/** The answer to a leave that found its token holding the lock. */
export const wasHeld: Left = { _tag: "Left", was: "Holder" }

/** Lets every fiber run until it waits for something. */
export const settleFibers = Effect.repeat(Effect.yieldNow, { times: 20 })

export const ttlMillis = 9_000
export const commandTimeoutMillis = 5_000

const request: LeaseRequest<LockAcquisitionError> = {
  claims: [{ kind: "lock", key: "k", permits: 1, limit: 1 }],
  terms: leaseTerms({ ttlMillis }),
  waits: true,
  waitMillis: Infinity,
  refuse: ([first]) => first
}

/** A subscribed engine on a hand-driven store, and a function that creates another engine on that store. */
export const setup = Effect.gen(function*() {
  const hands = yield* makeHands
  let tokens = 0
  type Options = Partial<LeaseRequest<LockAcquisitionError> & LeaseTerms>
  const makeEngine = Effect.map(
    EngineModule.make({
      store: hands.store,
      commandTimeout: Duration.millis(commandTimeoutMillis),
      tokens: { make: () => `token-${++tokens}`, isOwn: (token) => token.startsWith("token-") }
    }),
    (engine) => ({
      engine,
      start: (options: Options = {}) =>
        Effect.forkChild(
          Effect.uninterruptibleMask((restore) =>
            engine.acquire({ ...request, ...options, terms: { ...request.terms, ...options } }, restore)
          )
        )
    })
  )
  const made = yield* makeEngine
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      for (const { hangUp } of [hands.acquire, hands.refresh, hands.leave, hands.lower]) hangUp()
    })
  )
  yield* hands.send({ _tag: "Subscribed" })
  return { ...hands, ...made, makeEngine, request }
})

/** An engine with a lease that is held. */
export const holding = Effect.flatMap(setup, (hands) =>
  Effect.gen(function*() {
    const fiber = yield* hands.start()
    ;(yield* hands.acquire.next).reply(granted(7))
    return { ...hands, lease: yield* Effect.orDie(Fiber.join(fiber)) }
  }))

export const waiting = (options: Partial<Extract<AcquireAnswer, { readonly _tag: "Waiting" }>> = {}) => ({
  _tag: "Waiting" as const,
  remainingMillis: ttlMillis,
  lastFence: 100,
  rank: 0,
  holder: undefined,
  ...options
})

export const granted = (fence: number, remainingMillis = ttlMillis) => ({
  _tag: "Granted" as const,
  remainingMillis,
  fences: [fence]
})

export const heldFor = (remainingMillis = ttlMillis, fence = 7) => ({ _tag: "Held", remainingMillis, fence }) as const

/** Milliseconds that the lease still has; -1 when it was lost. */
export const left = (engine: Engine, lease: LiveLease): Effect.Effect<number> =>
  Effect.orElseSucceed(engine.remaining(lease), () => -1)
