import { Effect, Option, Schema } from "effect"
import { Dlock, Ticket } from "effect-dlock"

const Message = Schema.fromJsonString(Schema.Struct({ order: Schema.String, ticket: Ticket.Ticket }))

/** In the API: reserves the goods, and returns the message that lets a worker continue under the same lock. */
export const accept = <E, R>(order: string, reserve: Effect.Effect<void, E, R>) =>
  Effect.gen(function*() {
    const lock = yield* Dlock.lock(`order:${order}`, { ttl: "1 minute", wait: "5 seconds" })
    yield* reserve
    const ticket = yield* lock.handOver
    return yield* Schema.encodeEffect(Message)({ order, ticket })
  }).pipe(Effect.scoped)

/** In the worker: ships under the lock. If this returns "busy", delay the job. */
export const complete = <A, E, R>(message: string, ship: (order: string) => Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const { order, ticket } = yield* Schema.decodeEffect(Message)(message)
    const options = { maxHold: "10 minutes" } as const // a last resort: give `ship` a shorter timeout of its own
    const adopted = yield* Dlock.adopt(ticket, options).pipe(
      Effect.asSome,
      Effect.catchTag("LockAcquisitionError", () => Effect.succeedNone)
    )
    if (Option.isSome(adopted)) {
      yield* ship(order)
      return "done" as const
    }
    // The ticket is no longer valid. Try the key once, because waiting for it could block this worker.
    const shipped = yield* Dlock.withLockIfAvailable(ship(order), ticket.key, options)
    return Option.isSome(shipped) ? "done" as const : "busy" as const
  }).pipe(Effect.scoped)
