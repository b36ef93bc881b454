/**
 * The store in memory, with Effect's clock. One `MemoryServer` can have several clients, like the processes of a Redis
 * server. `Dlock.layerMemory` has one. Each command is a single step and is answered at once, so nothing arrives late
 * or twice.
 */
import * as Edition from "#edition"
import * as Arr from "effect/Array"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { monotonic } from "../engine/clock.js"
import type { FlightEvent, FlightStore } from "../port/flightStore.js"
import { Inbox } from "../port/inbox.js"
import { nameOf } from "../port/key.js"
import type { AcquireAnswer, Acquired, AcquireRequest, Claim, InboxEvent, Left, Store, Target } from "../port/store.js"
import type { Name, Page, Stores } from "../port/stores.js"
import * as FlightModel from "./flightModel.js"
import * as LeaseModel from "./leaseModel.js"
import { adopt, raise } from "./leaseModel.js"

export interface MemoryServer {
  /** By kind and key. */
  readonly locks: Map<string, LeaseModel.LockRecord>
  /** By id. */
  readonly flights: FlightServer["flights"]
  readonly inboxes: Inboxes<InboxEvent>
  readonly flightInboxes: FlightServer["inboxes"]
  /** `metadata` is shown to people who look at a flight that the client leads. */
  readonly connect: (inboxId: string, metadata?: string) => Effect.Effect<Stores, never, Scope.Scope>
}

/** A test can make the server remember fences for longer, as Redis does for a day. */
export const makeServer = (rememberMillis = 0): Effect.Effect<MemoryServer> =>
  Effect.map(Effect.clockWith(Effect.succeed), (clock) => new ServerImpl(clock, rememberMillis))

class ServerImpl implements MemoryServer {
  readonly locks = new Map<string, LeaseModel.LockRecord>()
  readonly inboxes: Inboxes<InboxEvent> = new Map()
  readonly flights: FlightServer["flights"]
  readonly flightInboxes: FlightServer["inboxes"]
  readonly connectFlights: FlightServer["connect"]

  forgottenFence = 0

  /** Fencing tokens come from this time. They must grow even after a reboot, when monotonic time starts again. */
  readonly sinceEpoch: number

  constructor(readonly clock: Clock.Clock, readonly rememberMillis: number) {
    this.sinceEpoch = Edition.wallMillis(clock) - monotonic(clock)
    const { connect, flights, inboxes } = makeFlightServer(clock)
    this.flights = flights
    this.flightInboxes = inboxes
    this.connectFlights = connect
  }

  lockOf(target: Target): LeaseModel.LockRecord {
    const lock = this.locks.get(nameOf(target)) ?? LeaseModel.emptyLock()
    this.locks.set(nameOf(target), lock)
    return lock
  }

  /** Runs one command on some locks at one moment, then delivers its messages. */
  step<A>(targets: ReadonlyArray<Target>, run: (call: LeaseModel.LeaseCall) => A): Effect.Effect<A> {
    return Effect.sync(() => {
      const nowMicros = Math.floor((this.sinceEpoch + monotonic(this.clock)) * 1000)
      const nowMillis = Math.floor(nowMicros / 1000)
      const { forgottenFence, rememberMillis } = this
      const reachable = (inbox: string) => this.inboxes.has(inbox)
      const call: LeaseModel.LeaseCall = {
        nowMicros,
        nowMillis,
        rememberMillis,
        forgottenFence,
        reachable,
        leaver: undefined,
        messages: []
      }
      const result = run(call)
      const isOver = (lock: LeaseModel.LockRecord): boolean => {
        if (!LeaseModel.isOver(lock, nowMillis)) return false
        this.forgottenFence = Math.max(this.forgottenFence, lock.lastFence)
        return true
      }
      for (const target of targets) {
        if (isOver(this.lockOf(target))) this.locks.delete(nameOf(target))
        forgetOldest(this.locks, isOver)
      }
      for (const message of call.messages) this.inboxes.get(message.inbox)?.(toLeaseEvent(message))
      return result
    })
  }

  /** Settles each lock once, after the command has handled all of its items. */
  settleAll(all: ReadonlyArray<Target>, call: LeaseModel.LeaseCall, answered = nobody): void {
    for (const lock of new Set(all.map((target) => this.lockOf(target)))) LeaseModel.settle(lock, call, answered)
  }

  readonly names = Effect.sync((): Page => {
    const locks = [...this.locks.keys()].map((name): Name => {
      const [kind, ...key] = name.split(":")
      // SAFETY: `nameOf` has made the name.
      return { kind: kind as Name["kind"], key: key.join(":") }
    })
    const flights = [...this.flights.keys()].map((key): Name => ({ kind: "flight", key }))
    return { names: [...locks, ...flights], next: undefined }
  })

  readonly connect: MemoryServer["connect"] = (inboxId, metadata) =>
    Effect.zipWith(openInbox(this.inboxes, inboxId), this.connectFlights(inboxId, metadata), (inbox, flights) => ({
      inbox,
      probe: Effect.void,
      flights,
      names: () => this.names,
      ...verbs(this, inboxId)
    }))
}

const verbs = (server: ServerImpl, inboxId: string): Omit<Store, "inbox" | "probe"> => ({
  acquire: (request) =>
    server.step(request.claims, (call) => {
      const held = request.claims.map((claim) => [server.lockOf(claim), claim] as const)
      if (request.adopts !== undefined) return adopted(held, call, { ...request, adopts: request.adopts }, inboxId)
      const { accepted, ...rest } = LeaseModel.acquire(held, call, request, inboxId)
      return { answer: toAcquireAnswer(accepted, held, request.token, call), ...rest }
    }),
  refresh: ({ also = [], items, subscribed }) => {
    const targets = [...items.map((item) => item.target), ...also]
    return server.step(targets, (call) => {
      const answered = new Set(items.map((item) => item.token))
      for (const { target, ...item } of items) {
        LeaseModel.renew(server.lockOf(target), call, item.token, item, subscribed)
      }
      server.settleAll(targets, call, answered)
      return items.map(({ target, token }) => LeaseModel.statusOf(server.lockOf(target), call, token))
    })
  },
  leave: (items) => {
    const targets = items.map((item) => item.target)
    return server.step(targets, (call) => {
      const answer = items.map(({ target, ...item }): Left => ({
        _tag: "Left",
        was: LeaseModel.leave(server.lockOf(target), call, item.token, item)
      }))
      if (answer.some(({ was }) => was !== "Unknown")) call.leaver = inboxId
      server.settleAll(targets, call)
      return answer
    })
  },
  lower: (target, token, permits) =>
    server.step([target], (call) => {
      LeaseModel.lower(server.lockOf(target), call, token, permits)
      server.settleAll([target], call)
      return LeaseModel.statusOf(server.lockOf(target), call, token)
    }),
  raiseFence: (target, token, fence) =>
    server.step([target], (call) => {
      raise(server.lockOf(target), call, token, fence)
      return LeaseModel.statusOf(server.lockOf(target), call, token)
    }),
  revoke: (target, fence, asks, from) =>
    server.step([target], (call) => {
      const answer = LeaseModel.revoke(server.lockOf(target), call, fence, asks, from)
      server.settleAll([target], call)
      return answer
    }),
  servers: Effect.succeed([{ address: "", version: "memory", isReplica: false, evictsBy: undefined }]),
  inspect: (target) => server.step([target], (call) => LeaseModel.inspect(server.lockOf(target), call))
})

const nobody: ReadonlySet<string> = new Set()

const toLeaseEvent = ({ number, token, what }: LeaseModel.MemoryLeaseMessage): InboxEvent => {
  switch (what) {
    case "granted":
      return { _tag: "Granted", token, fence: number }
    case "revoked":
      return { _tag: "Revoked", token, fence: number }
    case "asked":
      return { _tag: "Asked", token, fence: number }
    case "overlimit":
      return { _tag: "OverLimit", token, limit: number }
  }
}

const adopted = (
  held: ReadonlyArray<readonly [LeaseModel.LockRecord, Claim]>,
  call: LeaseModel.LeaseCall,
  request: AcquireRequest & { readonly adopts: string },
  inboxId: string
): Acquired => {
  const isAdopted = held.every(([lock]) => adopt(lock, call, request, inboxId))
  const blockers = held.map(([, { key }]) => ({ key, holder: undefined }))
  const answer: AcquireAnswer = isAdopted || !Arr.isArrayNonEmpty(blockers)
    ? toAcquireAnswer(true, held, request.token, call)
    : { _tag: "Refused", blockers }
  return { answer, formerLimits: [] }
}

const toAcquireAnswer = (
  accepted: boolean,
  locks: ReadonlyArray<readonly [LeaseModel.LockRecord, Claim]>,
  token: string,
  call: LeaseModel.LeaseCall
): AcquireAnswer => {
  if (!accepted) {
    const blockers = locks.flatMap(([lock, claim]) => LeaseModel.blocker(lock, claim, call))
    if (Arr.isArrayNonEmpty(blockers)) return { _tag: "Refused", blockers }
  }
  const answers = locks.map(([lock]) => LeaseModel.statusOf(lock, call, token))
  const held = answers.filter((answer) => answer._tag === "Held")
  if (held.length < answers.length) return answers.find((answer) => answer._tag === "Waiting") ?? { _tag: "Gone" }
  const remainingMillis = Math.min(...held.map((answer) => answer.remainingMillis))
  return { _tag: "Granted", remainingMillis, fences: held.map((answer) => answer.fence) }
}

export interface FlightServer {
  readonly flights: Map<string, FlightModel.FlightRecord>
  readonly inboxes: Inboxes<FlightEvent>
  readonly connect: (inboxId: string, metadata?: string) => Effect.Effect<FlightStore, never, Scope.Scope>
}

/**
 * How long Redis remembers by default what a late copy of a command must not repeat. Here nothing arrives late, but the
 * times are the same.
 */
const copiesMillis = 5_000

export const makeFlightServer = (clock: Clock.Clock): FlightServer => {
  const flights = new Map<string, FlightModel.FlightRecord>()
  const inboxes: Inboxes<FlightEvent> = new Map()

  /** Runs one command on a flight at one moment, then delivers its messages. */
  const step = <A>(
    id: string,
    run: (flight: FlightModel.FlightRecord, call: FlightModel.FlightCall) => A,
    metadata = ""
  ): Effect.Effect<A> =>
    Effect.sync(() => {
      const nowMillis = Math.floor(monotonic(clock))
      const call: FlightModel.FlightCall = { nowMillis, notAfter: nowMillis + copiesMillis, metadata, messages: [] }
      const flight = flights.get(id) ?? FlightModel.emptyFlight()
      flights.set(id, flight)
      const result = run(flight, call)
      forgetOldest(flights, (flight) => FlightModel.isOver(flight, nowMillis))
      for (const message of call.messages) inboxes.get(message.inbox)?.(toFlightEvent(message))
      return result
    })

  const connect: FlightServer["connect"] = (inboxId, metadata = "") =>
    Effect.gen(function*() {
      const inbox = yield* openInbox(inboxes, inboxId)
      return {
        inbox,
        probe: Effect.void,
        join: (request) =>
          step(request.id, (flight, call) => FlightModel.join(flight, call, request, inboxId), metadata),
        refresh: (items) =>
          Effect.forEach(
            items,
            (item) => step(item.id, (flight, call) => FlightModel.refresh(flight, call, item), metadata)
          ),
        finish: (request) => step(request.id, (flight, call) => FlightModel.finish(flight, call, request)),
        // The memory store refuses no outcome.
        refuse: () => Effect.void,
        leave: ({ id, token }) => step(id, (flight, call) => FlightModel.leave(flight, call, token)),
        forget: (id) => step(id, FlightModel.forget),
        inspect: (id) => step(id, FlightModel.inspect),
        fetch: ({ id, token }) => step(id, (flight) => FlightModel.fetch(flight, token)),
        // A server's clock shows whole milliseconds, so the order of events within one is unknown.
        serverMillisAtMost: (_id, localMillis) => Math.ceil(localMillis) + 1
      }
    })

  return { flights, inboxes, connect }
}

const toFlightEvent = ({ outcome, token, what }: FlightModel.MemoryFlightMessage): FlightEvent => {
  if (outcome === undefined || what === "moved") return { _tag: "Moved", token }
  const { finishedAt, payload } = outcome
  return what === "stored" ? { _tag: "Stored", token, finishedAt } : { _tag: "Outcome", token, payload, finishedAt }
}

/** The inboxes of all clients, by their ids. Each client has one for leases and one for flights. */
export type Inboxes<Event> = Map<string, (event: Event) => void>

/**
 * Opens an inbox until the scope closes. The client reads its messages in a later turn. Otherwise two callers that hand
 * a lock to each other would block all other fibers.
 */
export const openInbox = <Event>(
  inboxes: Inboxes<Event | { readonly _tag: "Subscribed" }>,
  id: string
): Effect.Effect<Inbox<Event | { readonly _tag: "Subscribed" }>, never, Scope.Scope> =>
  Effect.withFiber((fiber) => {
    const start = Edition.starter<never>(fiber)
    const inbox = new Inbox<Event | { readonly _tag: "Subscribed" }>((read) =>
      void start(Effect.andThen(Effect.yieldNow, Effect.sync(read)))
    )
    inbox.offer({ _tag: "Subscribed" })
    return Effect.as(
      Effect.acquireRelease(
        Effect.sync(() => inboxes.set(id, (event) => inbox.offer(event))),
        () => Effect.sync(() => inboxes.delete(id))
      ),
      inbox
    )
  })

/**
 * Checks the two entries that were not checked for the longest time, and removes them if they have ended. Run it once
 * for each new entry, so that old ones do not accumulate.
 */
export const forgetOldest = <A>(all: Map<string, A>, isOver: (one: A) => boolean): void => {
  let looks = 2
  for (const [name, one] of all) {
    all.delete(name)
    if (!isOver(one)) all.set(name, one)
    if (--looks === 0) return
  }
}
