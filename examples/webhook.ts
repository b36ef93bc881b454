import { Context, Effect } from "effect"
import { Dlock } from "effect-dlock"

export interface PaymentEvent {
  readonly id: string
  readonly order: string
}

export class Orders extends Context.Service<Orders, {
  readonly markPaid: (order: string) => Effect.Effect<void>
}>()("shop/Orders") {}

/** Call this for every delivery, in any process. */
export const onPayment = (event: PaymentEvent) =>
  Effect.flatMap(Orders, ({ markPaid }) => markPaid(event.order)).pipe(
    // The sender may have hung up, and the library's own log names only 20 ids a minute.
    Effect.tapCause((cause) => Effect.logError(`event ${event.id} failed`, cause)),
    Dlock.fanout(`payment-event:${event.id}`, {
      keep: "3 days", // longer than the sender retries an event
      linger: "1 minute", // the handler continues if the sender disconnects
      maxRun: "1 minute" // a handler that hangs does not block the sender's next attempts
    })
  )
