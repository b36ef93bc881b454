/**
 * Implements the store port on Redis: turns requests into script calls, and replies into answers. The engines decide
 * what an answer means. `redisFlights.ts` does the same for flights.
 */
import * as Edition from "#edition"
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../DlockError.js"
import { defined } from "../assert.js"
import type { Fork } from "../helpers.js"
import { BusyMap, makeFork } from "../helpers.js"
import type { FlightStore } from "../port/flightStore.js"
import * as Key from "../port/key.js"
import type {
  AcquireAnswer,
  Acquired,
  AcquireRequest,
  Answer,
  Claim,
  Failed,
  Holder,
  Inspection,
  LeaveItem,
  Left,
  Store,
  Target,
  Waiting
} from "../port/store.js"
import { heldMillis } from "../port/store.js"
import type { Stores } from "../port/stores.js"
import * as Link from "./connection/link.js"
import * as Servers from "./connection/server.js"
import * as Subscriber from "./connection/subscriber.js"
import type { Connection } from "./driver/driver.js"
import * as Driver from "./driver/driver.js"
import * as Grace from "./grace.js"
import * as Lua from "./lua/generated.js"
import * as Outbox from "./outbox.js"
import { RedisFlightStore } from "./redisFlights.js"
import * as ConfirmedStore from "./replicas.js"
import type { Replicas } from "./replicas.js"
import { Confirmer } from "./replicas.js"
import * as Runner from "./script.js"
import { tooLate } from "./script.js"
import type { Script } from "./script.js"

export interface Options {
  readonly redis: Connection
  readonly pubSub: Connection
  readonly prefix: string
  readonly commandTimeout: Duration.Duration
  /** Must be impossible to guess: a client that knows it could forge a grant (R19). */
  readonly inboxId: string
  /** How long the server grants nothing new after a restart (R42). Defaults to no grace. */
  readonly graceMillis?: number | undefined
  /**
   * Whether a grace also begins when the server loses all data without a restart. The servers of a quorum need that.
   * Defaults to false.
   */
  readonly losesWithData?: boolean | undefined
  /** The replicas that must confirm a lease before it counts. Defaults to none. */
  readonly replicas?: Replicas | undefined
  /** Shown to people who inspect a flight that this process leads. Defaults to nothing. */
  readonly metadata?: string | undefined
  /** Schedules the sending of collected requests. Defaults to the event loop. */
  readonly soon?: Outbox.Soon | undefined
}

export const make = (options: Options): Effect.Effect<Stores, never, Scope.Scope> =>
  Effect.map(makeLinked(options), ({ store }) => store)

export interface Linked {
  readonly store: Stores
  /** Carries the commands of the store. */
  readonly link: Link.Link
}

export const makeLinked = (options: Options): Effect.Effect<Linked, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { commandTimeout, metadata, redis, replicas, soon } = options
    const prefix = Key.encodePrefix(options.prefix)
    const inbox = inboxOf(prefix, options.inboxId)
    const grace = yield* Grace.make(options)
    const subscriber = yield* Subscriber.make({ connection: options.pubSub, channel: inbox, commandTimeout })
    const { link, store } = yield* makeOn(redis, {
      subscriber,
      prefix,
      inbox,
      commandTimeout,
      grace,
      replicas,
      metadata,
      soon,
      fork: yield* makeFork
    })
    yield* subscriber.keepSubscribed(subscriber.verifyDelivery(link))
    return { link, store }
  })

/** The channel on which a process receives its messages. */
export const inboxOf = (prefix: string, inboxId: string): string => `${prefix}:inbox:${inboxId}`

/** What the stores on all servers of a cluster share. */
export interface Common {
  readonly subscriber: Subscriber.Subscriber
  readonly prefix: string
  readonly inbox: string
  readonly commandTimeout: Duration.Duration
  readonly fork: Fork
  readonly grace: Grace.Grace | undefined
  readonly replicas: Replicas | undefined
  readonly metadata?: string | undefined
  readonly soon?: Outbox.Soon | undefined
}

/**
 * Creates the store on one server. For a server of a cluster, `tag` returns a hash tag in one of its slots, or
 * `undefined` if it has none.
 */
export const makeOn = (
  redis: Connection,
  common: Common,
  tag?: () => string | undefined
): Effect.Effect<Linked, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { commandTimeout, prefix, replicas, subscriber } = common
    const serverClock = Runner.makeServerClock()
    const warn = yield* evictionWarning
    const onServer = (server: Servers.Server): void => {
      warn(server)
      common.grace?.pollSoon()
    }
    const link = yield* Link.make(redis, commandTimeout, {
      database: Driver.databaseOf(redis.client),
      prefix,
      onServer: Servers.watch(serverClock, onServer, () => subscriber.onServerChanged())
    })
    const runner = Runner.make(link, serverClock, yield* Effect.clockWith(Effect.succeed))
    const { epoch } = link
    const { rejectsPendingOnDisconnect = false, writesLate } = redis.client
    const unanswered = makeUnanswered(
      epoch,
      runner.serverMillis,
      Duration.toMillis(commandTimeout),
      !rejectsPendingOnDisconnect
    )
    const store = makeWith(common, { runner, epoch, unanswered, tag, link, writesLate })
    if (replicas === undefined) return { link, store }
    const confirmer = yield* Confirmer.make({ replicas, connection: redis, commands: link, commandTimeout })
    const keyOf = ({ key, kind }: Target) => `${Key.redisName(prefix, kind, key)}:confirm`
    return { link, store: ConfirmedStore.make(store, confirmer, keyOf) }
  })

/** Logs one warning, about the first server that may evict locks. */
const evictionWarning = Effect.withFiber<(server: Servers.Server) => void>((fiber) => {
  const start = Edition.starter<never>(fiber)
  let isSaid = false
  return Effect.succeed(({ evictsBy }) => {
    if (evictsBy === undefined || isSaid) return
    isSaid = true
    const what = `Redis may evict locks that are held: its maxmemory-policy is ${evictsBy}. Set it to noeviction`
    start(Effect.annotateLogs(Effect.logWarning(what), { package: "effect-dlock" }))
  })
})

/** How a store reaches its server. */
export interface Way {
  readonly runner: Runner.Runner
  /** Increases each time the connection closes. A command that is answered in its own epoch was sent only once. */
  readonly epoch: () => number
  readonly unanswered: Unanswered
  readonly tag?: (() => string | undefined) | undefined
  /** Carries the requests that are sent together (R51). Absent for a caller's cluster client. */
  readonly link?: Link.Link | undefined
  /** See `Client.writesLate`. */
  readonly writesLate?: boolean | undefined
}

export const makeWith = (
  { commandTimeout, fork, grace, inbox, metadata, prefix, soon = Outbox.soon, subscriber }: Common,
  { epoch, link, runner, tag, unanswered, writesLate = false }: Way
): Stores => {
  const watch = grace?.watch(runner, () => noteKeyOf(prefix, tag))
  const commandTimeoutMillis = Duration.toMillis(commandTimeout)
  const scripts = watch?.scripts ?? { ...Lua, run: Outbox.run }
  const makeOutbox = (script: Script<Outbox.Batch, unknown>, head: ReadonlyArray<string>) =>
    link && new Outbox.Outbox({ link, runner, head, script, soon, needsOneSlot: !!tag, writesLate })
  const flightOutbox = makeOutbox(Outbox.runFlights, [inbox, metadata ?? ""])
  const store = new RedisStore(
    subscriber,
    runner,
    unanswered,
    epoch,
    inbox,
    commandTimeoutMillis,
    prefix,
    fork,
    scripts,
    makeOutbox(scripts.run, [inbox]),
    watch,
    new RedisFlightStore(subscriber, runner, epoch, prefix, inbox, commandTimeoutMillis, metadata, flightOutbox),
    tag !== undefined
  )
  return watch === undefined ? store : watch.guard(store)
}

/** The key that records how long processes have watched a server (R42). In a cluster, each primary has its own. */
const noteKeyOf = (prefix: string, tag: (() => string | undefined) | undefined): string | undefined => {
  if (tag === undefined) return `${prefix}:server`
  const name = tag()
  return name && `${prefix}:server:{${name}}`
}

/**
 * The requests to acquire that have no answer yet on the connection that first sent them (R15). If the leave of one
 * runs on a later connection, the network may deliver a copy of the acquire after the leave. Only then is a tombstone
 * worth its memory. After `notAfter`, the server itself refuses the copy (R3).
 */
export interface Unanswered {
  /** Whether commands of one connection arrive in the order in which they were sent. */
  readonly isInOrder: boolean
  readonly sent: (token: string, notAfter: number) => void
  /**
   * Notes that an acquire was answered. An answer counts only on the connection that first sent the acquire. On another
   * connection, it belongs to another copy.
   */
  readonly answered: (token: string) => void
  /** Until when the token needs a tombstone, by the server's clock. 0 if it needs none. */
  readonly buriedUntil: (token: string) => number
}

export const makeUnanswered = (
  epoch: () => number,
  /**
   * The latest time that the server's clock can show. A slow reply can make this too high, by `slackMillis` at most.
   */
  serverMillis: () => number,
  slackMillis: number,
  isInOrder = true
): Unanswered => {
  const acquires = new BusyMap<string, { readonly epoch: number; readonly notAfter: number }>()
  let latest = 0
  /** The acquires are in the order of `notAfter`, so this ends at the first one that may still arrive. */
  const forgetOld = (): void => {
    for (const [token, { notAfter }] of acquires) {
      if (notAfter + slackMillis >= serverMillis()) break
      acquires.delete(token)
    }
  }
  return {
    isInOrder,
    sent: (token, notAfter) => {
      if (notAfter !== latest) forgetOld()
      latest = notAfter
      // The acquire is sent again because a server refused it (R40). A copy of the first one may still arrive.
      const first = acquires.get(token)
      if (first !== undefined) acquires.delete(token)
      acquires.set(token, { epoch: first?.epoch ?? epoch(), notAfter })
    },
    answered: (token) => {
      if (acquires.get(token)?.epoch === epoch()) acquires.delete(token)
    },
    buriedUntil: (token) => {
      const acquire = acquires.get(token)
      return acquire === undefined || isInOrder && acquire.epoch === epoch() ? 0 : acquire.notAfter
    }
  }
}

type LeaveReply = Outbox.ReplyOf<typeof Lua.leave>

type AcquireReply = readonly [number, Answered | Lua.Noted | Lua.Late]

const subscribedOf = ({ delayMillis, subscribed }: AcquireRequest): string =>
  (subscribed ? "1" : "0") + (delayMillis > 0 ? `+${Math.ceil(delayMillis)}` : "")

const fenceOf = ({ fence = 0, isProven }: AcquireRequest): number => isProven ? -fence : fence

/** A request to acquire. One object serves all its sendings. */
class Acquiring implements Outbox.Call<Lua.AcquireInput, AcquireReply, Acquired>, Outbox.Form<Acquired> {
  constructor(readonly store: RedisStore, readonly request: AcquireRequest, readonly step: Outbox.Step) {}

  onStart(): void {
    if (this.step === "First") this.store.asking.set(this.request.token, true)
  }

  isWanted(): boolean {
    return this.store.asking.has(this.request.token)
  }

  input(): Lua.AcquireInput {
    const { request, store } = this
    const { claims, token } = request
    const notAfter = store.runner.serverMillis() + store.commandTimeoutMillis
    store.unanswered.sent(token, notAfter)
    return {
      claims: claims.map((claim) => ({ keys: store.keysOf(claim), permits: claim.permits, limit: claim.limit })),
      token,
      notAfter,
      ttlMillis: request.ttlMillis,
      livenessMillis: request.livenessMillis,
      wait: request.wait,
      subscribed: subscribedOf(request),
      inbox: store.inboxName,
      metadata: request.metadata,
      fence: fenceOf(request)
    }
  }

  /** In a batch, all locks of a request have the same terms. */
  get fitsBatch(): boolean {
    const { claims } = this.request
    return claims.every(({ limit, permits }) => limit === claims[0]?.limit && permits === claims[0].permits)
  }

  get size(): number {
    return this.request.claims.length
  }

  keys(): ReadonlyArray<string> {
    return this.store.keysOfAll(this.request.claims)
  }

  write(batch: Outbox.Batch): void {
    const { request, store } = this
    const { limit, permits } = defined(request.claims[0], "a request has a claim")
    const notAfter = batch.serverMillis + store.commandTimeoutMillis
    store.unanswered.sent(request.token, notAfter)
    batch.add("acquire", this.keys(), request.token, [
      this.size,
      notAfter,
      Math.ceil(request.ttlMillis),
      Math.ceil(request.livenessMillis),
      request.wait ? 1 : 0,
      subscribedOf(request),
      request.metadata,
      fenceOf(request),
      permits,
      limit
    ])
  }

  readUsual(micros: number): Effect.Effect<Acquired, BackendError> {
    const { claims, fence, ttlMillis } = this.request
    const fences = claims.map(() => fence || micros)
    return this.read([0, { _tag: "Granted", remainingMillis: Math.ceil(ttlMillis), fences }])
  }

  read([, reply]: AcquireReply): Effect.Effect<Acquired, BackendError> {
    const { request, step, store } = this
    const { claims, token } = request
    store.unanswered.answered(token)
    if (reply._tag !== "Late") {
      store.asking.delete(token)
      if (reply._tag === "Noted") store.settle(reply.unsettled.map((index) => named(claims, index)))
      const acquired = acquiredOf(reply, claims)
      store.watch?.onAnswer(acquired.answer)
      // R15: the caller does not leave after a refusal, but an earlier copy of this acquire may still arrive. This
      // leave writes the tombstone.
      return acquired.answer._tag === "Refused" && store.unanswered.buriedUntil(token) > 0
        ? afterLeaving(store.leave(claims.map((target) => ({ target, token }))), acquired)
        : Effect.succeed(acquired)
    }
    // The server's clock was ahead, so the acquire arrived too late. It created nothing, and its reply corrected the
    // clock.
    return step === "AfterLate" ? Effect.fail(tooLate("acquire")) : store.acquireOnce(request, "AfterLate")
  }
}

/** A request that takes over a reservation (R50). */
class Adopting extends Acquiring {
  constructor(
    store: RedisStore,
    request: AcquireRequest,
    step: Outbox.Step,
    readonly reservation: Pick<Lua.TakeOverInput, "keys" | "kept">
  ) {
    super(store, request, step)
  }

  override input(): Lua.AcquireInput & Lua.TakeOverInput {
    return { ...super.input(), ...this.reservation }
  }
}

type LeftAll = ReadonlyArray<Left | Failed>

/** See `LeavingToken` in leave.lua. */
const timeOf = ({ reserveMillis = 0, wasLost }: LeaveItem, buriedUntil = 0): number =>
  reserveMillis > 0 ? -Math.ceil(reserveMillis) : wasLost ? 1 : Math.ceil(buriedUntil)

const holder: Lua.Holder = { _tag: "Holder" }

const released: Left = { _tag: "Left", was: "Holder" }

/** A request to leave. One object serves all its sendings. */
class Leaving implements Outbox.Call<Lua.LeaveInput, LeaveReply, LeftAll>, Outbox.Form<LeftAll> {
  /** The epoch in which the request was first sent. */
  private epoch: number | undefined
  private buriedUntil: ReadonlyArray<number> = nothing

  constructor(readonly store: RedisStore, readonly items: ReadonlyArray<LeaveItem>) {}

  /**
   * R47: removes the tokens before the leave is sent. The leave may wait for a connection, and so may the acquire,
   * which is then never sent.
   */
  onStart(): void {
    for (const { token } of this.items) this.store.asking.delete(token)
  }

  private onSend(): void {
    const { items, store } = this
    this.epoch ??= store.epoch()
    this.buriedUntil = items.map(({ token }) => store.unanswered.buriedUntil(token))
  }

  private get targets(): ReadonlyArray<Target> {
    return this.items.map((item) => item.target)
  }

  input(): Lua.LeaveInput {
    this.onSend()
    const { buriedUntil, store } = this
    const { indexOf, targets } = makeTargets()
    const items = this.items.map((item, i) => ({
      lock: indexOf(item.target),
      token: item.token,
      time: timeOf(item, buriedUntil[i])
    }))
    return { locks: targets.map(store.keysOf), inbox: store.inboxName, items }
  }

  /** In a batch, a request takes one token out of different locks, in the same way. */
  get fitsBatch(): boolean {
    const { items } = this
    if (items.length < 2) return items.length === 1
    const isLikeFirst = (item: LeaveItem) => item.token === items[0]?.token && timeOf(item) === timeOf(items[0])
    return items.every(isLikeFirst) && new Set(items.map(({ target }) => target.key)).size === items.length
  }

  get size(): number {
    return this.items.length
  }

  keys(): ReadonlyArray<string> {
    return this.store.keysOfAll(this.targets)
  }

  write(batch: Outbox.Batch): void {
    const item = defined(this.items[0], "a leave in a batch has an item")
    this.onSend()
    batch.add("leave", this.keys(), item.token, [this.size, timeOf(item, this.buriedUntil[0])])
  }

  readUsual(): ReturnType<Store["leave"]> {
    const { items, store } = this
    const isUsual = store.unanswered.isInOrder && store.epoch() === this.epoch
    return isUsual ? Effect.succeed(items.map(() => released)) : this.leftBy(items.map(() => holder))
  }

  read([, replies]: LeaveReply): ReturnType<Store["leave"]> {
    return this.leftBy(this.store.answersIn(replies, () => makeTargets(this.targets).targets))
  }

  private leftBy(answers: ReadonlyArray<Parameters<typeof leftOf>[0]>): ReturnType<Store["leave"]> {
    const { buriedUntil, items, store } = this
    // The connection was lost after the leave was sent, and the driver has sent the leave again. Now it needs a
    // tombstone.
    const sent = (i: number) => defined(buriedUntil[i], "a leave was sent before its answer")
    if (items.some(({ token }, i) => store.unanswered.buriedUntil(token) > sent(i))) return store.leaveSince(this)
    // R45: an answer on a later connection may belong to a repeated leave, so it does not prove a loss.
    const isSure = store.epoch() === this.epoch
    return Effect.succeed(answers.map((reply) => leftOf(reply, isSure)))
  }
}

class RedisStore implements Stores {
  readonly inbox: Store["inbox"]
  readonly probe: Store["probe"]
  readonly ready: Store["ready"]
  /**
   * Tokens whose acquire has no answer yet, and that have not left (R47). A layer that closes sends its leaves without
   * waiting for its acquires.
   */
  readonly asking = new BusyMap<string, true>()
  private readonly beginnings: Key.Beginnings

  constructor(
    readonly subscriber: Pick<Subscriber.Subscriber, "inbox" | "probe" | "onMessage">,
    readonly runner: Runner.Runner,
    readonly unanswered: Unanswered,
    /** Increases each time the connection closes. A command that is answered in its own epoch was sent only once. */
    readonly epoch: () => number,
    readonly inboxName: string,
    readonly commandTimeoutMillis: number,
    readonly prefix: string,
    readonly fork: Fork,
    readonly scripts: Grace.Scripts,
    readonly outbox: Outbox.Outbox | undefined,
    readonly watch: Grace.Watch | undefined,
    readonly flights: FlightStore,
    /** Whether the server belongs to a cluster. */
    readonly isNode: boolean
  ) {
    this.inbox = subscriber.inbox
    this.probe = subscriber.probe
    this.beginnings = Key.beginningsOf(prefix)
    this.ready = watch && (() => watch.ready)
  }

  readonly acquire: Store["acquire"] = (request) => {
    const acquired = this.runner.synchronized() ? this.acquireOnce(request, "First") : Effect.suspend(() => {
      this.asking.set(request.token, true)
      return Effect.andThen(this.runner.synchronize("acquire"), this.acquireOnce(request, "AfterTime"))
    })
    // The leave that follows a failure may go to another server, or by another connection.
    const mustForget = this.isNode || !this.unanswered.isInOrder
    return mustForget ? Effect.tapCause(acquired, (cause) => Effect.sync(() => this.forget(request, cause))) : acquired
  }

  private forget({ token }: AcquireRequest, cause: Cause.Cause<BackendError>): void {
    this.asking.delete(token)
    // An acquire that was not applied needs no tombstone.
    const isNotApplied = Option.exists(Cause.findErrorOption(cause), ({ outcome }) => outcome === "NotApplied")
    if (isNotApplied) this.unanswered.answered(token)
  }

  readonly keysOf = (target: Target): Lua.LockKeys => keysFor(this.beginnings, target)

  keysOfAll(targets: ReadonlyArray<Target>): ReadonlyArray<string> {
    const first = targets[0]
    if (first !== undefined && targets.length === 1) return this.keysOf(first)
    // `flatMap` would take several times as long.
    const keys: Array<string> = []
    for (const target of targets) keys.push(...this.keysOf(target))
    return keys
  }

  acquireOnce(request: AcquireRequest, step: Outbox.Step): Effect.Effect<Acquired, BackendError> {
    const { adopts, claims: [claim] } = request
    if (adopts !== undefined && claim !== undefined) {
      const reservation = { keys: this.keysOf(claim), kept: adopts }
      return Outbox.send(this, this.scripts.takeOver, new Adopting(this, request, step, reservation))
    }
    const call = new Acquiring(this, request, step)
    return Outbox.send(this, this.scripts.acquire, call, call.fitsBatch ? call : undefined)
  }

  readonly refresh: Store["refresh"] = ({ also = [], items, subscribed }) => {
    const { indexOf, targets } = makeTargets([...items.map((item) => item.target), ...also])
    return this.runner.run(
      this.scripts.refresh,
      () => ({
        locks: targets.map(this.keysOf),
        subscribed,
        items: items.map((item) => ({
          lock: indexOf(item.target),
          token: item.token,
          ttlMillis: item.ttlMillis,
          livenessMillis: item.livenessMillis
        }))
      }),
      ([, replies]) => Effect.succeed(this.answersIn(replies, () => targets).map(answerOf))
    )
  }

  /**
   * R22: continues where a script has reached its limit of steps. If that fails, the next refresh of a waiter
   * continues, and reports a failure that lasts.
   */
  settle(targets: ReadonlyArray<Target>): void {
    if (targets.length > 0) this.fork(Effect.ignore(this.refresh({ items: [], subscribed: true, also: targets })))
  }

  /** Returns the answers to a batch, and acts on the notes that follow them. */
  answersIn<A extends { readonly _tag: string }>(
    replies: ReadonlyArray<A | Note>,
    targets: () => ReadonlyArray<Target>
  ): ReadonlyArray<A> {
    // SAFETY: none of the replies is a note.
    if (!replies.some(isNote)) return replies as ReadonlyArray<A>
    const notes = replies.filter(isNote)
    // R7: the reply contains the grants to waiters of this process.
    for (const note of notes) if (note._tag === "Told") this.subscriber.onMessage(this.inboxName, note.message)
    const unsettled = notes.filter((note) => note._tag === "Unsettled")
    if (unsettled.length > 0) {
      const locks = targets()
      this.settle(unsettled.map(({ lock }) => named(locks, lock)))
    }
    return replies.filter((reply): reply is A => !isNote(reply))
  }

  readonly leave: Store["leave"] = (items) => this.leaveSince(new Leaving(this, items))

  leaveSince(call: Leaving): ReturnType<Store["leave"]> {
    return Outbox.send(this, this.scripts.leave, call, call.fitsBatch ? call : undefined)
  }

  readonly revoke: Store["revoke"] = (target, fence, asks, from = 0) => {
    // R22: the search for a single fence can take several calls.
    const revokeAfter = (after: string): ReturnType<Store["revoke"]> =>
      this.runner.run(
        this.scripts.revoke,
        () => ({ keys: this.keysOf(target), fence, asks, from, after }),
        ([, { holders, isUnsettled, next }]) => {
          if (isUnsettled === 1) this.settle([target])
          return next === "" ? Effect.succeed(holders) : revokeAfter(next)
        }
      )
    return revokeAfter("")
  }

  readonly lower: Store["lower"] = (target, token, permits) =>
    this.runner.run(
      this.scripts.lower,
      () => ({ keys: this.keysOf(target), token, permits }),
      ([, { answer, isUnsettled }]) => {
        if (isUnsettled === 1) this.settle([target])
        return Effect.succeed(answerOf(answer))
      }
    )

  readonly raiseFence: Store["raiseFence"] = (target, token, fence) =>
    this.runner.run(
      Lua.raise,
      () => ({ keys: this.keysOf(target), token, fence }),
      ([, reply]) => Effect.succeed(answerOf(reply))
    )

  readonly servers: Store["servers"] = Effect.suspend(() => Effect.map(this.runner.server, (server) => [server]))

  readonly inspect: Store["inspect"] = (target) => Effect.map(this.look(target, ""), inspectionOf)

  /** Reads all parts of a lock's state, from `from` on. */
  look(target: Target, from: string): Effect.Effect<Parts, BackendError> {
    const part = this.runner.run(Lua.look, () => ({ keys: this.keysOf(target), from }), Effect.succeed)
    return Effect.flatMap(part, (part) =>
      part[1].next === ""
        ? Effect.succeed<Parts>([part])
        : Effect.map(this.look(target, part[1].next), (parts): Parts => [part, ...parts]))
  }

  readonly names: Stores["names"] = (from) =>
    Effect.map(this.runner.scan(from === "" ? "0" : from, this.prefix), ([cursor, keys]) => ({
      next: cursor === "0" ? undefined : cursor,
      names: keys.flatMap((key) => Key.parseRedisKey(this.prefix, key) ?? []).filter(({ part }) => mainParts.has(part))
    }))
}

/** Names the Redis key that exists for as long as a lock is held. A lock of version 1 calls it `state`. */
const mainParts: ReadonlySet<string> = new Set(["fence", "state"])

/** All keys of one lock share its hash tag (see internal/port/key.ts). Scripts never build the name of a key. */
const keysFor = (beginnings: Key.Beginnings, { key, kind }: Target): Lua.LockKeys => {
  const name = beginnings[kind] + Key.encodeKey(key)
  return [`${name}:fence`, `${name}:order`]
}

/** A list that has each target once. `indexOf` adds a target that is new. */
const makeTargets = (first: ReadonlyArray<Target> = nothing) => {
  const targets: Array<Target> = []
  const seen: Partial<Record<Key.LeaseKind, Map<string, number>>> = {}
  const indexOf = (target: Target): number => {
    // Most requests have a single target, which needs no map.
    if (targets.length === 0) return targets.push(target) - 1
    if (target.key === targets[0]?.key && target.kind === targets[0].kind) return 0
    const known = seen[target.kind] ??= new Map<string, number>()
    const index = known.get(target.key) ?? targets.push(target) - 1
    known.set(target.key, index)
    return index
  }
  first.forEach(indexOf)
  return { targets, indexOf }
}

// ------------------------------------------------------------------------------------------------------------- replies

/** The lock of a request that its reply names by an index. */
const named = <A extends Target>(targets: ReadonlyArray<A>, index: number): A =>
  defined(targets[index], "a reply names a lock of its request")

/** The lease that ends first, if there is one. */
const holderOf = ({ endsMillis, fence, metadata }: Lua.Blocker | Lua.Waiting): Holder | undefined =>
  endsMillis < 0
    ? undefined
    : fence > 0
    ? { endsMillis, fence, metadata }
    : { endsMillis, fence: Math.abs(fence), metadata, shutBy: fence < 0 ? "lockDelay" : "graceAfterRestart" }

type Answered = Lua.Granted | Lua.Waiting | Lua.Refused | Lua.Gone

const acquireAnswer = (reply: Answered, claims: ReadonlyArray<Claim>): AcquireAnswer => {
  if (reply._tag === "Waiting") return waitingOf(reply)
  if (reply._tag !== "Refused") return reply
  const blockers = reply.blockers.map((blocker) => ({
    key: named(claims, blocker.claim).key,
    holder: holderOf(blocker)
  }))
  return Arr.isArrayNonEmpty(blockers) ? { _tag: "Refused", blockers } : { _tag: "Gone" }
}

const nothing: ReadonlyArray<never> = []

const acquiredOf = (reply: Answered | Lua.Noted, claims: ReadonlyArray<Claim>): Acquired => {
  if (reply._tag !== "Noted") {
    return { answer: acquireAnswer(reply, claims), formerLimits: nothing }
  }
  return {
    answer: acquireAnswer(reply.answer, claims),
    formerLimits: reply.formerLimits.map(({ claim, limit }) => ({ claim: named(claims, claim), limit }))
  }
}

/** Returns a refusal after its token has left. If the leave fails, this fails too, and the engine repeats the leave. */
export const afterLeaving = (
  leave: ReturnType<Store["leave"]>,
  acquired: Acquired
): Effect.Effect<Acquired, BackendError> =>
  Effect.flatMap(leave, (answers) => {
    const failure = answers.find((one) => one._tag === "Failed")
    return failure ? Effect.fail(failure.error) : Effect.succeed(acquired)
  })

const waitingOf = (reply: Lua.Waiting): Waiting => ({
  _tag: "Waiting",
  remainingMillis: reply.remainingMillis,
  lastFence: reply.lastFence,
  rank: reply.rank,
  holder: holderOf(reply)
})

const answerOf = (reply: Lua.Held | Lua.Waiting | Lua.Gone | Lua.Failed): Answer => {
  if (reply._tag === "Waiting") return waitingOf(reply)
  return reply._tag === "Failed" ? { _tag: "Failed", error: Runner.refusal(Lua.refresh, reply.words) } : reply
}

/** `isSure` is false if the command may have run twice. */
const leftOf = (reply: Lua.Holder | Lua.Waiter | Lua.Unknown | Lua.Failed, isSure: boolean): Left | Failed =>
  reply._tag === "Failed"
    ? { _tag: "Failed", error: Runner.refusal(Lua.leave, reply.words) }
    : { _tag: "Left", was: isSure ? reply._tag : "Unsure" }

type Parts = Arr.NonEmptyReadonlyArray<readonly [serverMillis: number, Lua.Seen]>

/** Joins the parts of an inspection. A holder that was renewed between two parts is in both. */
const inspectionOf = (parts: Parts): Inspection => {
  const holders = new Map(
    parts.flatMap(([serverMillis, seen]) =>
      seen.holders.map(({ delayMillis, fence, kept, limit, metadata, permits, remainingMillis }) =>
        [fence, {
          fence,
          permits,
          limit,
          heldMillis: heldMillis(fence, serverMillis),
          remainingMillis,
          delayMillis,
          isKept: kept === 1,
          metadata
        }] as const
      )
    )
  )
  const [, last] = Arr.lastNonEmpty(parts)
  return {
    limit: last.limit,
    used: [...holders.values()].reduce((used, { permits }) => used + permits, 0),
    waiting: parts.reduce((waiting, [, seen]) => waiting + seen.waiting, 0),
    lastFence: last.lastFence,
    holders: [...holders.values()]
  }
}

/** Follows the answers in the reply to a batch. */
type Note = Lua.Unsettled | Lua.Told

const isNote = (reply: { readonly _tag: string }): reply is Note => reply._tag === "Unsettled" || reply._tag === "Told"
