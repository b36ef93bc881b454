/**
 * Reads the cache for callers that accept a stale outcome. They do not join the flight of their id, because they would
 * wait for its refresh there (R56, stale outcomes).
 *
 * Concurrent callers share a command, but never one that was sent before they came (R55, read your writes). So they
 * wait for the end of the command that is under way, and share the next one.
 */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { BackendError } from "../../DlockError.js"
import * as Errors from "../port/errors.js"
import type { CacheAnswer, CacheRequest } from "../port/flightStore.js"
import type { Flights } from "./flightEngine.js"

type Read = Deferred.Deferred<CacheAnswer, BackendError>

export class CacheReads {
  /** For each request that is under way, the read that later callers wait for. */
  private readonly next = new Map<string, Read | undefined>()

  constructor(private readonly flights: Flights) {}

  /** All callers of one command get the same object. */
  read(request: CacheRequest): Effect.Effect<CacheAnswer, BackendError> {
    return Effect.suspend(() => {
      const { acceptsFailure, id, keepMillis, staleMillis, waitsForConnection } = request
      const name = [keepMillis, staleMillis, acceptsFailure, waitsForConnection, id].join()
      const read: Read = this.next.get(name) ?? Deferred.makeUnsafe()
      if (this.next.has(name)) this.next.set(name, read)
      else this.send(name, request, read)
      return Deferred.await(read)
    })
  }

  private send(name: string, request: CacheRequest, read: Read): void {
    const { closed, fork, store } = this.flights
    const onExit = (exit: Exit.Exit<CacheAnswer, BackendError>): void => {
      const next = this.next.get(name)
      this.next.delete(name)
      if (Exit.isSuccess(exit) && next !== undefined) this.send(name, request, next)
      // The later callers would wait for a silent store a second time, so they share a failure.
      const result = Exit.isSuccess(exit) ? exit : Exit.fail(this.errorOf(exit.cause))
      for (const one of Exit.isSuccess(exit) || next === undefined ? [read] : [read, next]) {
        Edition.callIsolatingThrows((result) => Deferred.doneUnsafe(one, result), result)
      }
    }
    this.next.set(name, undefined)
    if (closed) onExit(Exit.fail(Errors.closed("fetchCached")))
    else fork(Effect.ignore(Effect.onExit(store.readCached(request), (exit) => Effect.sync(() => onExit(exit)))))
  }

  /** Only the end of the service interrupts a command. */
  private errorOf(cause: Cause.Cause<BackendError>): BackendError {
    const error = Cause.hasInterruptsOnly(cause) ? Errors.closed("fetchCached") : Errors.ofCause(cause, "fetchCached")
    return this.flights.options.toPublicError(error)
  }
}
