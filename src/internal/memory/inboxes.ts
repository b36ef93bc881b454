/** Stands in for pub/sub between the clients of a server in memory. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Inbox } from "../port/inbox.js"

/** The inboxes of all clients, by their ids. Each client has one for leases and one for flights. */
export type Inboxes<Event> = Map<string, (event: Event) => void>

/**
 * Opens an inbox until the scope closes. The client reads its messages in a later turn. Otherwise two callers that hand
 * a lock to each other would block all other fibers.
 */
export const openInbox = <Event>(
  inboxes: Inboxes<Event | { readonly _tag: "Subscribed" }>,
  id: string
): Effect.Effect<Inbox<Event | { readonly _tag: "Subscribed" }>, never, Scope.Scope> =>
  Effect.withFiber((fiber) => {
    const start = Edition.starter<never>(fiber)
    const inbox = new Inbox<Event | { readonly _tag: "Subscribed" }>((read) =>
      void start(Effect.andThen(Effect.yieldNow, Effect.sync(read)))
    )
    inbox.offer({ _tag: "Subscribed" })
    return Effect.as(
      Effect.acquireRelease(
        Effect.sync(() => inboxes.set(id, (event) => inbox.offer(event))),
        () => Effect.sync(() => inboxes.delete(id))
      ),
      inbox
    )
  })
