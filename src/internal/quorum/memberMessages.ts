/** Merges the messages of all members into one inbox for leases and one for flights, without duplicates. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { FlightEvent } from "../port/flightStore.js"
import type { Notice } from "../port/inbox.js"
import { Inbox } from "../port/inbox.js"
import type { InboxEvent } from "../port/store.js"
import type { Ballot } from "./ballot.js"
import { tokenOf } from "./ballot.js"
import type { Members } from "./members.js"
import type { QuorumFlights } from "./quorumFlights.js"

export interface MemberMessages {
  readonly inbox: Inbox<InboxEvent>
  readonly flightInbox: Inbox<FlightEvent>
  /** Whether the messages of a member arrive. */
  readonly isSubscribed: (member: number) => boolean
}

/**
 * Tracks the members whose messages arrive. A minority without messages does not matter, because its waiters poll
 * instead.
 */
class SubscribedMembers {
  readonly members = new Set<number>()

  constructor(readonly majority: number) {}

  notice(member: number, notice: Notice): Notice {
    if (notice._tag === "ServerChanged") return notice
    if (notice._tag === "Subscribed") this.members.add(member)
    else this.members.delete(member)
    return { _tag: this.members.size >= this.majority ? "Subscribed" : "Unsubscribed" }
  }
}

const isNotice = (event: InboxEvent | FlightEvent): event is Notice => !("token" in event)

export const readMessages = (
  members: Members,
  ballots: ReadonlyMap<string, Ballot>,
  flights: Pick<QuorumFlights, "translate">
): Effect.Effect<MemberMessages, never, Scope.Scope> =>
  Effect.gen(function*() {
    const inbox = new Inbox<InboxEvent>()
    const flightInbox = new Inbox<FlightEvent>()
    const [leaseMembers, flightMembers] = [
      new SubscribedMembers(members.majority),
      new SubscribedMembers(members.majority)
    ]

    const onEvent = (member: number, event: InboxEvent): void => {
      if (isNotice(event)) return inbox.offer(leaseMembers.notice(member, event))
      const token = tokenOf(event.token)
      const ballot = ballots.get(token)
      const isNew = ballot === undefined || (event._tag === "Revoked" || event._tag === "Asked"
        ? ballot.isNew(event)
        : ballot.anchor === member)
      if (isNew) inbox.offer({ ...event, token })
    }

    const onFlightEvent = (member: number, event: FlightEvent): void => {
      const translated = isNotice(event) ? flightMembers.notice(member, event) : flights.translate(member, event)
      if (translated !== undefined) flightInbox.offer(translated)
    }

    for (const [member, { store }] of members.all.entries()) {
      yield* store.inbox.readBy((event) => onEvent(member, event))
      yield* store.flights.inbox.readBy((event) => onFlightEvent(member, event))
    }
    return { inbox, flightInbox, isSubscribed: (member) => leaseMembers.members.has(member) }
  })
