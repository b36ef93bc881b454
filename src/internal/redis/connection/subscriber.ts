/**
 * The subscriber connection. Keeps this process subscribed to its inbox, decodes the messages, and reports when they
 * cannot arrive.
 *
 *   Unsubscribed -- SUBSCRIBE acknowledged, and test message delivered --> Subscribed
 *   Subscribed -- connection closed, PING unanswered, or test message lost on a new server --> Unsubscribed
 *
 * A script publishes the test message after each SUBSCRIBE. The server may refuse PUBLISH in scripts, and after a
 * failover the two connections may lead to different servers.
 *
 * Messages only make things faster. After the acknowledgement, the readers of the inbox ask the store about everything
 * that they may have missed (R25). A refused SUBSCRIBE does no harm, and is repeated with back-off. The driver's own
 * resubscription is not used, because it can cause an unhandled rejection.
 */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { BackendError } from "../../../DlockError.js"
import { monotonic } from "../../engine/clock.js"
import { closeWithin, reconnectBackoff, suspectAfterMillis, suspectAfterRoundTrips } from "../../engine/limits.js"
import { lazy } from "../../helpers.js"
import type { FlightEvent } from "../../port/flightStore.js"
import type { Notice } from "../../port/inbox.js"
import { Inbox } from "../../port/inbox.js"
import type { InboxEvent } from "../../port/store.js"
import { metrics } from "../../telemetry.js"
import type { Client, Connection } from "../driver/driver.js"
import { listen } from "../driver/driver.js"
import * as Failures from "./failure.js"
import * as Link from "./link.js"

/** Publishes a message, and returns how many subscribers received it. */
export const publish = `return redis.call("PUBLISH", ARGV[1], ARGV[2])`

const noEvents = JSON.stringify({ v: 1, events: [] })

export const make = (options: {
  readonly connection: Connection
  readonly channel: string
  readonly commandTimeout: Duration.Duration
}): Effect.Effect<Subscriber, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { channel, connection, commandTimeout } = options
    // A caller's client may be subscribed already, and a subscribed connection may not send `INFO`.
    const link = yield* Link.make(connection, commandTimeout, {
      purpose: "messages",
      onServer: connection.owned ? () => {} : undefined
    })
    const subscriber = new Subscriber(
      connection.client,
      channel,
      link,
      yield* Effect.clockWith(Effect.succeed)
    )
    const { onClose, onMessage, onReady } = subscriber
    yield* listen(connection.client, { message: onMessage, ready: onReady, close: onClose })
    if (!connection.owned) {
      yield* Effect.addFinalizer(() =>
        subscriber.unsubscribe.pipe(Effect.interruptible, Effect.timeout(closeWithin), Effect.ignore)
      )
    }
    return subscriber
  })

export class Subscriber {
  state: "Subscribed" | "Unsubscribed" = "Unsubscribed"
  /**
   * The epoch of the last SUBSCRIBE that was acknowledged. Messages arrive during that epoch, unless a PING shows
   * otherwise.
   */
  subscribedIn: number | undefined = undefined
  probing = false
  refused = false
  /**
   * Whether commands may go to a different server than this connection. True at first, and again when their server
   * changes.
   */
  mayBeElsewhere = true
  /** When this connection became ready for commands. */
  readyAt = -Infinity
  /** An estimate of the longest recent round trip on this connection. */
  roundTripMillis = 0
  readonly inbox = new Inbox<InboxEvent>()
  readonly flightInbox = new Inbox<FlightEvent>()
  readonly closed = Latch.makeUnsafe(false)

  constructor(
    readonly client: Client,
    readonly channel: string,
    readonly link: Link.Link,
    readonly clock: Clock.Clock
  ) {}

  now(): number {
    return monotonic(this.clock)
  }

  become(state: typeof this.state): void {
    if (this.state === state) return
    this.state = state
    this.notice({ _tag: state })
  }

  notice(notice: Notice): void {
    this.inbox.offer(notice)
    this.flightInbox.offer(notice)
  }

  readonly onMessage = (channel: string, payload: string): void => {
    if (channel !== this.channel) return
    const events = decode(payload)
    if (Option.isNone(events)) return metrics().malformedMessages(1)
    for (const event of events.value) {
      if (isFlight(event)) this.flightInbox.offer(event)
      else this.inbox.offer(event)
    }
  }

  /** R41: the commands go to another server now, and this connection may still lead to the previous one. */
  onServerChanged(): void {
    this.notice({ _tag: "ServerChanged" })
    this.mayBeElsewhere = true
    Latch.openUnsafe(this.closed)
  }

  readonly onReady = (): void => {
    this.readyAt = this.now()
    this.roundTripMillis = 0
  }

  readonly onClose = (): void => {
    this.become("Unsubscribed")
    Latch.openUnsafe(this.closed)
  }

  /**
   * Sends a command, and measures how long the server takes to answer. Time before the connection is ready does not
   * count.
   */
  measured<A>(operation: string, send: (client: Client) => Promise<A>): Effect.Effect<A, BackendError> {
    return Effect.suspend(() => {
      const calledAt = this.now()
      return Effect.map(this.link.run(operation, send), (reply) => {
        const millis = this.now() - Math.max(calledAt, this.readyAt)
        // A slow reply soon stops counting, and a single fast one proves little.
        this.roundTripMillis = Math.max(millis, 0.75 * this.roundTripMillis)
        return reply
      })
    })
  }

  /** Subscribes, and returns the epoch in which SUBSCRIBE was sent. */
  readonly subscribe: Effect.Effect<number, BackendError> = Effect.suspend(() =>
    this.measured("subscribe", (client) => {
      const epoch = this.link.epoch()
      return client.subscribe(this.channel).then(() => epoch)
    })
  )

  readonly unsubscribe: Effect.Effect<unknown, BackendError> = Effect.suspend(() =>
    this.link.run("unsubscribe", (client) => client.unsubscribe(this.channel))
  )

  /** Fails unless this connection receives what scripts publish. */
  beHeard(commands: Link.Link): Effect.Effect<void, BackendError> {
    const count = commands.run("publish", (client) => client.eval(publish, 0, this.channel, noEvents))
    return Effect.flatMap(count, (count) => {
      if (Number(count) > 0) return Effect.void
      if (this.mayBeElsewhere) this.link.leaveServer(Failures.unheard.cause)
      this.mayBeElsewhere = false
      return Effect.fail(new BackendError({ operation: "publish", ...Failures.unheard }))
    })
  }

  /** Logs a warning only for the first of several failures in a row. */
  onUnheard(error: BackendError): Effect.Effect<void> {
    this.subscribedIn = undefined
    this.become("Unsubscribed")
    if (this.refused) return Effect.void
    this.refused = true
    return Effect.logWarning(`Cannot subscribe; waiters are slower until it works. ${error.message}`)
  }

  /**
   * Keeps the process subscribed in the background, until the scope closes. Waits for `locate` first. After each
   * SUBSCRIBE it runs `beHeard`, which fails if messages do not arrive.
   */
  keepSubscribed(
    beHeard: Effect.Effect<void, BackendError>,
    locate: Effect.Effect<void> = Effect.void
  ): Effect.Effect<void, never, Scope.Scope> {
    const subscribe = Effect.suspend(() => {
      // Whatever ends the subscription from here on opens the latch, and the loop subscribes again.
      Latch.closeUnsafe(this.closed)
      return Effect.tap(this.subscribe, () => beHeard)
    })
    return subscribe.pipe(
      Effect.tapError((error) => this.onUnheard(error)),
      Effect.retry(reconnectBackoff),
      Effect.orDie,
      Effect.flatMap((epoch) => {
        this.refused = false
        // The connection may have closed since SUBSCRIBE was sent. The subscription has then ended too, and the loop
        // subscribes again at once.
        if (epoch !== this.link.epoch()) return Effect.void
        this.subscribedIn = epoch
        this.become("Subscribed")
        return this.closed.await
      }),
      Effect.forever,
      (loop) => Effect.andThen(locate, loop),
      Effect.annotateLogs({ package: "effect-dlock", module: "subscriber" }),
      Effect.forkScoped,
      Effect.interruptible,
      Effect.asVoid
    )
  }

  /**
   * Sends a PING to check that messages still arrive. If the answer takes too long, the process counts as unsubscribed
   * until the answer comes.
   */
  readonly probe: Effect.Effect<void> = Effect.suspend(() => {
    const epoch = this.subscribedIn
    if (this.probing || epoch !== this.link.epoch()) return Effect.void
    this.probing = true
    const becomeIf = (state: typeof this.state) => {
      if (epoch === this.link.epoch()) this.become(state)
    }
    const ping = this.measured("ping", (client) => client.ping()).pipe(
      Effect.match({ onFailure: () => becomeIf("Unsubscribed"), onSuccess: () => becomeIf("Subscribed") }),
      Effect.ensuring(Effect.sync(() => {
        this.probing = false
      }))
    )
    const suspect = Effect.sync(() => becomeIf("Unsubscribed")).pipe(
      Effect.delay(Duration.millis(Math.max(suspectAfterMillis, suspectAfterRoundTrips * this.roundTripMillis))),
      Effect.andThen(Effect.never)
    )
    return Effect.raceFirst(ping, Effect.interruptible(suspect))
  })
}

// ------------------------------------------------------------------------------------------------------------ messages
//
// Processes with this library send each other messages by pub/sub. Any client that may publish can send anything here.
// So a message is decoded or dropped as a whole, and each event contains a secret token of the receiver (R19).

/**
 * The longest message is an outcome of 65,536 bytes (redis/lua/flight.lua). One with 64 grants, the most that a script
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
  Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Struct({ v: Schema.Literal(1), events: Events() })))
)

/** Matches a message with a single grant. Nearly all messages are like this, so they do not go through the schema. */
const usual = /^\{"v":1,"events":\[\["granted","([^"\\]+)","(\d{1,15}|[1-8]\d{15})"\]\]\}$/

/** Returns the events of a message, or `None` if this library cannot have sent it. */
export const decode = (payload: string): Option.Option<ReadonlyArray<LeaseMessage | FlightMessage>> => {
  if (payload.length > maxLength) return Option.none()
  const lineEnd = payload.indexOf("\n")
  if (lineEnd >= 0) return decodeOutcome(payload, lineEnd)
  const [, token, fence] = usual.exec(payload) ?? []
  return token === undefined
    ? Option.map(decodeMessage()(payload), ({ events }) => events.map(toEvent))
    : Option.some([{ _tag: "Granted", token, fence: Number(fence) }])
}

/** Matches the first line of an outcome: the token of the receiver, and when the run finished. */
const head = /^\{"v":1,"ended":\["([^"\\]+)","(\d{1,15})"\]\}$/

/**
 * Decodes an outcome. Its payload is everything after the first line. This does not use a schema, because every
 * follower waits for it.
 */
const decodeOutcome = (message: string, lineEnd: number): Option.Option<ReadonlyArray<FlightMessage>> => {
  const [, token, finishedAt] = head.exec(message.slice(0, lineEnd)) ?? []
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
      return false
    default:
      return true
  }
}
