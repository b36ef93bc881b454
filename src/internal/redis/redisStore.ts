/** Wires up the store on one Redis server: its link, its outboxes, and the verbs for leases and for flights. */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Fork } from "../helpers.js"
import { makeFork } from "../helpers.js"
import { logWarning } from "../log.js"
import * as Key from "../port/key.js"
import type { Target } from "../port/store.js"
import type { Stores } from "../port/stores.js"
import * as Batch from "./batch.js"
import * as Link from "./connection/link.js"
import * as Servers from "./connection/server.js"
import * as Subscriber from "./connection/subscriber.js"
import type { Connection } from "./driver/driver.js"
import * as Driver from "./driver/driver.js"
import * as Grace from "./grace.js"
import * as Lua from "./lua/generated.js"
import * as Outbox from "./outbox.js"
import * as RedisFlights from "./redisFlights.js"
import * as RedisLeases from "./redisLeases.js"
import * as ConfirmedStore from "./replicas.js"
import type { Replicas } from "./replicas.js"
import { Confirmer } from "./replicas.js"
import * as Runner from "./runner.js"
import { makeServerClock } from "./serverClock.js"
import type { Unanswered } from "./unanswered.js"
import { makeUnanswered } from "./unanswered.js"

export interface Options {
  readonly redis: Connection
  readonly pubSub: Connection
  readonly prefix: string
  readonly commandTimeout: Duration.Duration
  /** Must be impossible to guess: a client that knows it could forge a grant (R19, secret tokens). */
  readonly inboxId: string
  /** How long the server grants nothing new after a restart (R42, restart grace). Defaults to no grace. */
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
    const serverClock = makeServerClock()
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
  let hasWarned = false
  return Effect.succeed(({ evictsBy }) => {
    if (evictsBy === undefined || hasWarned) return
    hasWarned = true
    const warning = `Redis may evict locks that are held: its maxmemory-policy is ${evictsBy}. Set it to noeviction`
    start(logWarning(warning))
  })
})

/** How a store reaches its server. */
export interface Transport {
  readonly runner: Runner.Runner
  /** Increases each time the connection closes. A command that is answered in its own epoch was sent only once. */
  readonly epoch: () => number
  readonly unanswered: Unanswered
  readonly tag?: (() => string | undefined) | undefined
  /** Carries the batches (R51, batching). Absent for a caller's cluster client. */
  readonly link?: Link.Link | undefined
  /** See `Client.writesLate`. */
  readonly writesLate?: boolean | undefined
}

export const makeWith = (
  { commandTimeout, fork, grace, inbox, metadata = "", prefix, soon = Outbox.soon, subscriber }: Common,
  { epoch, link, runner, tag, unanswered, writesLate = false }: Transport
): Stores => {
  const watch = grace?.watch(runner, () => noteKeyOf(prefix, tag))
  const commandTimeoutMillis = Duration.toMillis(commandTimeout)
  const scripts = watch?.scripts ?? { ...Lua, run: Batch.run }
  const isClusterNode = tag !== undefined
  const makeOutbox = (options: Pick<Outbox.Options, "kind" | "script" | "head">) =>
    link && new Outbox.Outbox({ ...options, link, runner, soon, needsOneSlot: isClusterNode, writesLate })
  const shared = { subscriber, runner, epoch, prefix, inbox, commandTimeoutMillis }
  const flights = RedisFlights.make({
    ...shared,
    metadata,
    outbox: makeOutbox({ kind: "flights", script: Batch.runFlights, head: [inbox, metadata] })
  })
  const leases = RedisLeases.make({
    ...shared,
    unanswered,
    fork,
    scripts,
    watch,
    isClusterNode,
    outbox: makeOutbox({ kind: "locks", script: scripts.run, head: [inbox] })
  })
  const store = { ...leases, flights }
  return watch === undefined ? store : watch.guard(store)
}

/**
 * The key that records how long processes have watched a server (R42, restart grace). In a cluster, each primary has
 * its own.
 */
const noteKeyOf = (prefix: string, tag: (() => string | undefined) | undefined): string | undefined => {
  if (tag === undefined) return `${prefix}:server`
  const name = tag()
  return name && `${prefix}:server:{${name}}`
}
