import type * as Effect from "effect/Effect"
import type { BackendError } from "../../src/DlockError.js"
import type { Stores } from "../../src/internal/port/stores.js"

/** A store whose commands all pass through `wrap`. */
export const wrapStore = (
  store: Stores,
  wrap: <A>(command: Effect.Effect<A, BackendError>) => Effect.Effect<A, BackendError>
): Stores => {
  const { flights, withdraw } = store
  return {
    inbox: store.inbox,
    probe: store.probe,
    acquire: (request) => wrap(store.acquire(request)),
    refresh: (request) => wrap(store.refresh(request)),
    leave: (items) => wrap(store.leave(items)),
    withdraw: withdraw && ((request) => wrap(withdraw(request))),
    lower: (target, token, permits) => wrap(store.lower(target, token, permits)),
    raiseFence: (target, token, fence) => wrap(store.raiseFence(target, token, fence)),
    advance: (key, offer) => wrap(store.advance(key, offer)),
    revoke: (...input) => wrap(store.revoke(...input)),
    servers: wrap(store.servers),
    inspect: (target, extent) => wrap(store.inspect(target, extent)),
    names: (from) => wrap(store.names(from)),
    flights: {
      inbox: flights.inbox,
      probe: flights.probe,
      serverMillisAtMost: flights.serverMillisAtMost,
      join: (request) => wrap(flights.join(request)),
      refresh: (...asked) => wrap(flights.refresh(...asked)),
      finish: (request) => wrap(flights.finish(request)),
      refuse: (part) => wrap(flights.refuse(part)),
      leave: (part) => wrap(flights.leave(part)),
      fetch: (part) => wrap(flights.fetch(part)),
      confirm: (items) => wrap(flights.confirm(items)),
      readCached: (request) => wrap(flights.readCached(request)),
      relay: (request) => wrap(flights.relay(request)),
      forget: (id, calledAt) => wrap(flights.forget(id, calledAt)),
      cancel: (id) => wrap(flights.cancel(id)),
      inspect: (id) => wrap(flights.inspect(id))
    }
  }
}
