import { Effect, Schema } from "effect"
import { Dlock, Ticket } from "effect-dlock"

const Message = Schema.fromJsonString(Schema.Struct({ order: Schema.String, ticket: Ticket.Ticket }))

/** In the API: reserves the goods, and returns the message that lets a worker continue under the same lock. */
export const accept = <E, R>(order: string, reserve: Effect.Effect<void, E, R>) =>
  Effect.gen(function*() {
    const lock = yield* Dlock.lock(`order:${order}`, { ttl: "1 minute" })
    yield* lock.guard(reserve)
    const ticket = yield* lock.handOver
    return yield* Schema.encodeEffect(Message)({ order, ticket })
  }).pipe(Effect.scoped)

/** In the worker: takes over the lock, so no other process can have touched the order in the meantime. */
export const complete = <A, E, R>(message: string, ship: (order: string) => Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const { order, ticket } = yield* Schema.decodeEffect(Message)(message)
    const lock = yield* Dlock.adopt(ticket)
    return yield* lock.guard(ship(order))
  }).pipe(Effect.scoped)
