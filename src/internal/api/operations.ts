/** Inspects locks and flights, and releases them for other processes. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { BackendError, InvalidKeyError } from "../../DlockError.js"
import type * as Operations from "../../Operations.js"
import type { Engine } from "../lease/leaseEngine.js"
import type { FlightInspection } from "../port/flightStore.js"
import * as Key from "../port/key.js"
import type { Inspection, Target } from "../port/store.js"
import type { CronName, Name, Page, Stores } from "../port/stores.js"
import { listReadsMax } from "../timing/limits.js"
import * as OperationOptions from "./options/operations.js"
import { withErrorsNamed } from "./reporting/errorNames.js"

export const health = ({ scheduler, store }: Engine): Effect.Effect<Operations.Health, BackendError> =>
  Effect.map(store.servers, (servers) => ({
    isSubscribed: scheduler.subscribed,
    // The store reports more fields than the public type has.
    servers: servers.map(({ address, evictsBy, failure, graceMillis, isReplica, noGrace, version }) => ({
      ...{ address, version, isReplica, evictsBy, ...graceOf(graceMillis) },
      ...(noGrace === undefined ? {} : { noGrace }),
      ...(failure === undefined ? {} : { failure })
    }))
  }))

const graceOf = (millis: number | undefined) => millis === undefined ? {} : { grace: Duration.millis(millis) }

export const inspect = <K extends Key.Kind>(
  stores: Stores,
  key: string,
  given: K | undefined
): Effect.Effect<Operations.Inspection<K>, BackendError | InvalidKeyError> =>
  Effect.flatMap(
    Effect.fromResult(Key.validate(key)),
    (key) => {
      const kind = OperationOptions.kind(given ?? "lock", Key.kinds)
      // SAFETY: the result has the requested kind. Without one, K is `"lock"`, the default of its type.
      return Effect.map(look(stores, { kind, key }), (seen) => seen as Operations.Inspection<K>)
    }
  )

type Seen = Operations.Inspection<Key.Kind>

const look = (stores: Stores, { key, kind }: Name): Effect.Effect<Seen, BackendError> =>
  kind === "flight"
    ? Effect.map(stores.flights.inspect(key), (found): Seen => toFlight(key, found))
    : Effect.map(stores.inspect({ kind, key }), (found): Seen => toLock({ kind, key }, found))

const toFlight = (key: string, { cached, followers, leader }: FlightInspection): Operations.FlightInspection => ({
  key,
  kind: "flight",
  leader: leader && {
    runningFor: Duration.millis(leader.ledMillis),
    remaining: Duration.millis(leader.remainingMillis),
    metadata: leader.metadata
  },
  followers,
  ...cached && {
    cached: {
      age: Duration.millis(cached.ageMillis),
      freshFor: Duration.millis(Math.max(0, cached.keepMillis - cached.ageMillis)),
      expiresIn: Duration.millis(cached.keepMillis + cached.staleMillis - cached.ageMillis),
      isFailure: cached.isFailure
    }
  }
})

const toLock = (
  { key, kind }: Target,
  found: Inspection
): Operations.PermitsInspection | Operations.ReadWriteInspection => {
  const holders = [...found.holders].sort((a, b) => a.fence - b.fence)
  const lease = {
    key,
    permits: found.limit,
    used: found.used,
    holders: holders.map((holder) => ({ ...toHolder(holder), permits: holder.permits, of: holder.limit })),
    waiting: found.waiting,
    lastFencingToken: found.lastFence,
    ...graceOf(found.graceMillis)
  }
  return kind === "readWriteLock"
    ? {
      ...lease,
      kind,
      // A writer has all permits, and a reader has one.
      writer: holders.filter(({ permits }) => permits > 1).map(toHolder)[0],
      readers: holders.filter(({ permits }) => permits === 1).map(toHolder)
    }
    : { ...lease, kind }
}

const toHolder = (
  { delayMillis, fence, heldMillis, isReserved, metadata, remainingMillis, servers }: Inspection["holders"][number]
): Operations.Holder => ({
  fencingToken: fence,
  heldFor: Duration.millis(heldMillis),
  remaining: Duration.millis(remainingMillis),
  lockDelay: Duration.millis(delayMillis),
  isKept: isReserved,
  metadata,
  ...(servers ? { servers } : {})
})

export const list = (stores: Stores, options: Operations.ListOptions): Stream.Stream<Seen, BackendError> =>
  Stream.suspend(() => {
    const { kinds, startsWith } = OperationOptions.decodeList(options)
    const listed = new Set<string>()
    const isWanted = (name: Name | CronName): name is Name =>
      name.kind !== "cron" && name.key.startsWith(startsWith) && kinds.includes(name.kind) &&
      !listed.has(Key.nameOf(name))
    const inUseAmong = ({ names }: Page) => {
      const looks = Effect.forEach(names.filter(isWanted), (one) => look(stores, one), { concurrency: listReadsMax })
      return Effect.map(looks, (all) => {
        const inUse = all.filter(isInUse)
        for (const one of inUse) listed.add(Key.nameOf(one))
        return inUse
      })
    }
    const pageAfter = ({ next }: Page) => next === undefined ? Effect.succeedNone : Effect.asSome(stores.names(next))
    const beforeFirst: Page = { names: [], next: "" }
    // The scan goes on during the inspections, which halves the round trips in a row.
    return Stream.paginate(
      beforeFirst,
      (page) => withErrorsNamed("list")(Effect.all([inUseAmong(page), pageAfter(page)], { concurrency: 2 }))
    )
  })

const isInUse = (seen: Seen): boolean => {
  switch (seen.kind) {
    case "flight":
      return seen.leader !== undefined || seen.followers > 0
    case "readWriteLock":
      return seen.writer !== undefined || seen.readers.length > 0 || seen.waiting > 0
    default:
      return seen.holders.length > 0 || seen.waiting > 0
  }
}

/** Never affects a lease that was granted after the inspection (R17, forced releases). */
export const revoke = (
  store: Stores,
  key: string,
  kind: Key.LeaseKind,
  asks: boolean,
  options: Operations.ReleaseOptions | undefined
): Effect.Effect<number, BackendError | InvalidKeyError> =>
  Effect.suspend(() => {
    OperationOptions.kind(kind, Key.leaseKinds)
    const only = OperationOptions.fencingToken(options)
    return Effect.flatMap(Effect.fromResult(Key.validate(key)), (key) => {
      const target = { kind, key }
      // No grant has a fence below 1, and the store takes a range from 0 for all holders.
      if (only !== undefined) return only < 1 ? Effect.succeed(0) : store.revoke(target, only, asks, only)
      return Effect.flatMap(store.inspect(target), ({ holders }) =>
        store.revoke(target, holders.reduce((highest, { fence }) => Math.max(highest, fence), 0), asks))
    })
  })
