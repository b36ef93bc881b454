/** Keeps what a job has read in its caller's SQL transaction from outliving a rollback in the cache (R87, transactions). */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import { logWarning } from "../../diagnostics/log.js"
import type { Flights } from "../../flight/flightEngine.js"
import { unsupportedEffect } from "../../runtime/assumptions.js"
import { inQuotes } from "../../util/listed.js"
import type { FanoutRequest } from "./outcomes.js"

export class CallersTransaction {
  /** False once the job has run a statement in the transaction, if a rollback would go unnoticed. */
  allowsCaching = true

  private constructor(
    private readonly spans: ReadonlyArray<Tracer.Span>,
    private readonly forget: () => void
  ) {}

  static of(caller: Edition.AnyFiber, flights: Flights, { id, terms }: FanoutRequest): CallersTransaction | undefined {
    if (terms.keepMillis === 0) return undefined
    if (Edition.Internals.sqlTransactionOf(caller) === undefined) return void warnIfOverlooked(caller, flights)
    const start = Edition.starter<never>(caller)
    const warn = () =>
      start(
        logWarning(`${inQuotes(id)} can be cached although its transaction was rolled back. Call \`forget\` for it`)
      )
    const forget = () => {
      const calledAt = flights.now()
      let attempts = 0
      const send = Effect.suspend(() => flights.store.forget(id, attempts++ === 0 ? undefined : calledAt))
      flights.retries.later({
        // A closing layer interrupts a request that Redis does not answer.
        attempt: Effect.onInterrupt(send, () => Effect.sync(warn)),
        until: calledAt + terms.keepMillis + terms.staleMillis,
        onGivenUp: warn
      })
    }
    return new CallersTransaction(spansOfTransactions(caller), forget)
  }

  observe<A, E, R>(job: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const { forget, spans } = this
    return Edition.Internals.observeStatements(job, (depth) => {
      // A span that is not recorded has ended from the start.
      this.allowsCaching &&= spans.length > depth && spans.every(({ status }) => status._tag === "Started")
      if (this.allowsCaching) spans.forEach((span) => onRollbackOf(span).add(forget))
    })
  }
}

/**
 * Checks the names by which `effectInternals.ts` finds a transaction. Trying them beforehand would take a database, so
 * this looks for one that they have missed: a connection with its depth, under the span of a transaction.
 */
const warnIfOverlooked = (caller: Edition.AnyFiber, { logLimit }: Flights): void => {
  if (spansOfTransactions(caller).length === 0) return
  const isTransaction = (service: unknown) =>
    Array.isArray(service) && service.length === 2 && Number.isInteger(service[1])
  if (!Array.from(Edition.Internals.unexplainedServicesOf(caller)).some(isTransaction)) return
  const consequence = "the transactions of this SQL client are not recognized, so what `fanout` reads in one stays " +
    "cached after a rollback. Call it outside `withTransaction`, and update effect-dlock"
  Edition.starter<never>(caller)(logLimit.warnOnce(unsupportedEffect, consequence))
}

/** Only its span tells that a transaction or a savepoint was rolled back. */
const spansOfTransactions = (fiber: Edition.AnyFiber): ReadonlyArray<Tracer.Span> => {
  const spans: Array<Tracer.Span> = []
  let span = Option.getOrUndefined(Context.getOption(Edition.contextOf(fiber), Tracer.ParentSpan))
  for (; span?._tag === "Span"; span = Option.getOrUndefined(span.parent)) {
    if (span.name === "sql.transaction") spans.push(span)
  }
  return spans
}

const callbacksBySpan = new WeakMap<Tracer.Span, Set<() => void>>()

/** What to call after a rollback, before `withTransaction` returns. */
const onRollbackOf = (span: Tracer.Span): Set<() => void> => {
  const known = callbacksBySpan.get(span)
  if (known !== undefined) return known
  const [callbacks, end] = [new Set<() => void>(), span.end.bind(span)]
  callbacksBySpan.set(span, callbacks)
  span.end = (endTime, exit) => {
    if (Exit.isFailure(exit)) callbacks.forEach((callback) => callback())
    callbacks.clear()
    end(endTime, exit)
  }
  return callbacks
}
