/**
 * The store on a single server. Some servers run a script only if all of its keys are in one slot: the only server of a
 * cluster, or the proxy of a managed service. After the first such refusal, each slot has commands of its own.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../../DlockError.js"
import type { Stores } from "../../port/stores.js"
import * as Failures from "../connection/failure.js"
import * as RedisStore from "../redisStore.js"
import type { Servers } from "./clusterStore.js"
import { ClusterStore, slotsFor } from "./clusterStore.js"

export const make = (options: RedisStore.Options): Effect.Effect<Stores, never, Scope.Scope> =>
  Effect.map(RedisStore.make(options), ({ server, store }) => {
    const servers: Servers = {
      run: (_, command) => command(store, true),
      stores: () => new Map([["", store]]),
      storeOf: () => store
    }
    const { flights, inbox, probe } = store
    const split = new ClusterStore(servers, { inbox, probe, flightInbox: flights.inbox }, slotsFor(options), false)
    const withFallback = <Args extends ReadonlyArray<unknown>, A>(
      batched: (...args: Args) => Effect.Effect<A, BackendError>,
      perSlot: (...args: Args) => Effect.Effect<A, BackendError>
    ) =>
    (...args: Args) =>
      server.needsOneSlot
        ? perSlot(...args)
        : Effect.catchIf(batched(...args), Failures.needsOneSlot, () => perSlot(...args))
    const [acquire, leave] = [withFallback(store.acquire, split.acquire), withFallback(store.leave, split.leave)]
    return {
      ...store,
      // One key is always in one slot.
      acquire: (request) => request.claims.length === 1 ? store.acquire(request) : acquire(request),
      refresh: withFallback(store.refresh, split.refresh),
      leave: (items) => items.length === 1 ? store.leave(items) : leave(items),
      flights: { ...flights, refresh: withFallback(flights.refresh, split.flights.refresh) }
    }
  })
