/**
 * Decodes the messages that scripts publish to the inbox of a process. Any client that may publish can send anything
 * there, so a message is decoded or dropped as a whole, and each event contains a secret token of the receiver (R19,
 * secret tokens).
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { FlightEvent } from "../../port/flightStore.js"
import { relayedLengthMax } from "../../port/flightStore.js"
import type { Notice } from "../../port/inbox.js"
import type { InboxEvent } from "../../port/store.js"
import { lazy } from "../../util/values.js"

/**
 * Apart from a page of a preview, the longest message is an outcome of 65,536 bytes (flight.lua). One with 64 grants, the most that a script
 * publishes at once, is far shorter.
 */
const maxLength = 65_536 + 1_024

/** A message about leases. */
export type LeaseMessage = Exclude<InboxEvent, Notice>

/**
 * A message about flights. The payload of an outcome is a string here, because only the callers that want it decode it.
 */
export type FlightMessage = Exclude<FlightEvent, Notice>

const Events = () => {
  const Digits = Schema.NumberFromString.pipe(Schema.check(Schema.isInt()))
  return Schema.Array(Schema.Union([
    Schema.Tuple([Schema.Literals(["granted", "revoked", "asked", "overlimit"]), Schema.String, Digits]),
    Schema.Tuple([Schema.Literal("stored"), Schema.String, Digits]),
    Schema.Tuple([Schema.Literals(["moved", "refused"]), Schema.String])
  ]))
}

type Event = ReturnType<typeof Events>["Type"][number]

const decodeMessage = lazy(() =>
  Schema.decodeUnknownOption(Schema.fromJsonString(
    Schema.Struct({ v: Schema.Literal(1), events: Events(), recheck: Schema.optionalKey(Schema.String) })
  ))
)

/**
 * Matches a message with a single grant, as nearly all are. Skipping the schema for these saves about 14 % of the CPU
 * time of a handover between two processes.
 */
const singleGrant = /^\{"v":1,"events":\[\["granted","([^"\\]+)","(\d{1,15}|[1-8]\d{15})"\]\]\}$/

const relayedHeader = /^\{"v":1,"relayed":\["([^"\\]+)","([^"\\]+)"\]\}\n/

/** Returns the events of a message, or `None` if this library cannot have sent it. */
export const decode = (payload: string): Option.Option<ReadonlyArray<LeaseMessage | FlightMessage>> => {
  const [header, receiver, sender] = relayedHeader.exec(payload) ?? []
  if (header && receiver && sender && payload.length < relayedLengthMax + 1_024) {
    return Option.some([{ _tag: "Relayed", token: receiver, sender, body: payload.slice(header.length) }])
  }
  if (payload.length > maxLength) return Option.none()
  const lineEnd = payload.indexOf("\n")
  if (lineEnd >= 0) return decodeOutcome(payload, lineEnd)
  const [, token, fence] = singleGrant.exec(payload) ?? []
  return token === undefined
    ? Option.map(
      decodeMessage()(payload),
      ({ events, recheck }) => recheck === undefined ? events.map(toEvent) : [{ _tag: "RecheckNeeded", token: recheck }]
    )
    : Option.some([{ _tag: "Granted", token, fence: Number(fence) }])
}

/** Matches the first line of an outcome: the token of the receiver, and when the run finished. */
const outcomeHeader = /^\{"v":1,"ended":\["([^"\\]+)","(\d{1,15})"\]\}$/

/**
 * Decodes an outcome. Its payload is everything after the first line. This does not use a schema, because every
 * follower waits for it.
 */
const decodeOutcome = (message: string, lineEnd: number): Option.Option<ReadonlyArray<FlightMessage>> => {
  const [, token, finishedAt] = outcomeHeader.exec(message.slice(0, lineEnd)) ?? []
  return token === undefined ? Option.none() : Option.some([
    { _tag: "Outcome", token, finishedAt: Number(finishedAt), payload: message.slice(lineEnd + 1) }
  ])
}

const toEvent = (event: Event): LeaseMessage | FlightMessage => {
  const token = event[1]
  switch (event[0]) {
    case "granted":
      return { _tag: "Granted", token, fence: event[2] }
    case "revoked":
      return { _tag: "Revoked", token, fence: event[2] }
    case "asked":
      return { _tag: "Asked", token, fence: event[2] }
    case "overlimit":
      return { _tag: "OverLimit", token, limit: event[2] }
    case "stored":
      return { _tag: "Stored", token, finishedAt: event[2] }
    case "moved":
      return { _tag: "Moved", token }
    case "refused":
      return { _tag: "Refused", token }
  }
}

/** Whether the message is for the flight store, and not for the lease store. */
export const isFlight = (event: LeaseMessage | FlightMessage): event is FlightMessage => {
  switch (event._tag) {
    case "Granted":
    case "Revoked":
    case "Asked":
    case "OverLimit":
    case "RecheckNeeded":
      return false
    default:
      return true
  }
}
