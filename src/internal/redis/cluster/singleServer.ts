/**
 * The store on a single server. Some servers run a script only if all of its keys are in one slot: the only server of a
 * cluster, or the proxy of a managed service. After the first such refusal, each slot has commands of its own.
 * Other proxies never refuse, so commands for many tokens are also split if the server has not identified itself.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../../DlockError.js"
import * as Key from "../../port/key.js"
import type { Stores } from "../../port/stores.js"
import { needsOneSlot } from "../connection/classify.js"
import * as RedisStore from "../redisStore.js"
import type { Servers } from "./clusterStore.js"
import { ClusterStore, slotsFor } from "./clusterStore.js"

/** A proxy has its own hash function, so two hash tags of one slot can be on different shards. */
const hashTagOf = (_: Key.Kind, key: string): string => Key.hashTagOf(Key.encodeKey(key))

export const make = (options: RedisStore.Options): Effect.Effect<Stores, never, Scope.Scope> =>
  Effect.map(RedisStore.make(options), ({ server, store }) => {
    const servers: Servers = {
      run: (_, command) => command(store, true),
      stores: () => new Map([["", store]]),
      storeOf: () => store
    }
    const { flights, inbox, probe } = store
    const subscriber = { inbox, probe, flightInbox: flights.inbox }
    const split = new ClusterStore(servers, subscriber, slotsFor(options), false, hashTagOf)
    const withFallback = <Args extends ReadonlyArray<unknown>, A>(
      batched: (...args: Args) => Effect.Effect<A, BackendError>,
      perSlot: (...args: Args) => Effect.Effect<A, BackendError>
    ) =>
    (...args: Args) =>
      server.needsOneSlot
        ? perSlot(...args)
        : Effect.catchIf(batched(...args), needsOneSlot, () => perSlot(...args))
    const [acquire, leave] = [withFallback(store.acquire, split.acquire), withFallback(store.leave, split.leave)]
    /** For a request whose keys have nothing to do with each other. */
    const byHashTag: typeof withFallback = (batched, perSlot) => (...args) =>
      (server.separatesHashTags ? perSlot : withFallback(batched, perSlot))(...args)
    return {
      ...store,
      // One key is always in one slot.
      acquire: (request) => request.claims.length === 1 ? store.acquire(request) : acquire(request),
      refresh: byHashTag(store.refresh, split.refresh),
      withdraw: store.withdraw && byHashTag(store.withdraw, split.withdraw),
      leave: (items) => {
        if (items.length === 1) return store.leave(items)
        // The keys of one token were acquired by one script, and are released in the same way.
        const isSplit = server.separatesHashTags && items.some(({ token }) => token !== items[0]?.token)
        return isSplit ? split.leave(items) : leave(items)
      },
      flights: {
        ...flights,
        refresh: byHashTag(flights.refresh, split.flights.refresh),
        confirm: byHashTag(flights.confirm, split.flights.confirm)
      }
    }
  })
