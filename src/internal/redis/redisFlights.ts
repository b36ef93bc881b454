/** Implements the flight port on Redis. It shares the connections, the inbox and the server's time with the leases. */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import { BusyMap } from "../helpers.js"
import * as Direct from "../port/direct.js"
import type { FlightStore, JoinAnswer, JoinRequest } from "../port/flightStore.js"
import * as Key from "../port/key.js"
import type * as Subscriber from "./connection/subscriber.js"
import * as Lua from "./lua/generated.js"
import * as Outbox from "./outbox.js"
import * as Runner from "./script.js"
import { tooLate } from "./script.js"

type JoinReply = Outbox.ReplyOf<typeof Lua.join>

type FinishReply = Outbox.ReplyOf<typeof Lua.finish>

/** A longer payload has a call of its own, so that a shared call stays small. */
const sharedPayloadMax = 16_384

/** A request to join. One object serves all its sendings. */
class Joining implements Outbox.Call<Lua.JoinInput, JoinReply, JoinAnswer>, Outbox.Form<JoinAnswer> {
  /** The epoch in which the request was first sent. */
  private epoch: number | undefined

  constructor(readonly store: RedisFlightStore, readonly request: JoinRequest, readonly step: Outbox.Step) {}

  get waitsForConnection(): boolean {
    return this.request.waitsForConnection
  }

  onStart(): void {
    if (this.step === "First") this.store.joining.set(this.request.token, true)
  }

  isWanted(): boolean {
    return this.store.joining.has(this.request.token)
  }

  keys(): Lua.FlightKeys {
    return this.store.keysOf(this.request.id)
  }

  input(serverMillis?: number): Lua.JoinInput {
    const { request, store } = this
    this.epoch ??= store.epoch()
    return {
      flight: this.keys(),
      token: request.token,
      ttlMillis: request.ttlMillis,
      notAfter: store.notAfter(serverMillis),
      inbox: store.inboxName,
      gaveUp: request.gaveUp ?? "",
      keepMillis: request.keepMillis,
      metadata: store.metadata
    }
  }

  write(batch: Outbox.Batch): void {
    const { flight, gaveUp, keepMillis, notAfter, token, ttlMillis } = this.input(batch.serverMillis)
    batch.add("join", flight, token, [notAfter, Math.ceil(ttlMillis), gaveUp, Math.ceil(keepMillis)])
  }

  readUsual(): Effect.Effect<JoinAnswer, BackendError> {
    return this.read([0, { _tag: "Leads", remainingMillis: Math.ceil(this.request.ttlMillis), followers: 0 }])
  }

  read([, answer]: JoinReply): Effect.Effect<JoinAnswer, BackendError> {
    const { request, store } = this
    // The server's clock has moved ahead. Nothing was created, and this reply contains the new time.
    if (answer._tag === "Late" && this.step !== "AfterLate") return store.joinOnce(request, "AfterLate")
    store.joining.delete(request.token)
    if (answer._tag === "Late") return Effect.fail(tooLate("join"))
    // R36: a caller with a cached outcome does not leave the flight, but a copy of this join may be under way.
    return answer._tag === "Cached" && store.epoch() !== this.epoch
      ? Effect.as(store.leaveOnce(request), answer)
      : Effect.succeed(answer)
  }
}

/** A request to finish. One object serves all its sendings. */
class Finishing implements Outbox.Call<Lua.FinishInput, FinishReply, boolean>, Outbox.Form<boolean> {
  /** Each message to a follower takes time. */
  readonly max = Outbox.contendedMax

  constructor(readonly store: RedisFlightStore, readonly request: Parameters<FlightStore["finish"]>[0]) {}

  get waitsForConnection(): boolean {
    return this.request.waitsForConnection
  }

  keys(): Lua.FlightKeys {
    return this.store.keysOf(this.request.id)
  }

  input(serverMillis?: number): Lua.FinishInput {
    const { keepMillis, payload, retentionMillis, token } = this.request
    const notAfter = this.store.notAfter(serverMillis)
    return { flight: this.keys(), token, payload, notAfter, retentionMillis, keepMillis }
  }

  write(batch: Outbox.Batch): void {
    const { flight, keepMillis, notAfter, payload, retentionMillis, token } = this.input(batch.serverMillis)
    batch.add("finish", flight, token, [notAfter, Math.ceil(retentionMillis), Math.ceil(keepMillis), payload])
  }

  readUsual(): Effect.Effect<boolean> {
    return Effect.succeed(true)
  }

  read([, { _tag }]: FinishReply): Effect.Effect<boolean> {
    return Effect.succeed(_tag === "Accepted")
  }
}

export class RedisFlightStore implements FlightStore {
  readonly inbox: FlightStore["inbox"]
  readonly probe: FlightStore["probe"]
  /** Tokens whose join is unanswered, and that have not left (R47). */
  readonly joining = new BusyMap<string, true>()
  private readonly beginning: string

  constructor(
    subscriber: Pick<Subscriber.Subscriber, "flightInbox" | "probe">,
    readonly runner: Omit<Runner.Runner, "evaluate" | "exchange" | "learn">,
    /** Changes with each connection. A command that is sent and answered in the same epoch was sent once. */
    readonly epoch: () => number,
    prefix: string,
    readonly inboxName: string,
    readonly commandTimeoutMillis: number,
    readonly metadata = "",
    readonly outbox?: Outbox.Outbox | undefined
  ) {
    this.inbox = subscriber.flightInbox
    this.probe = subscriber.probe
    this.beginning = Key.beginningsOf(prefix).flight
  }

  /** All keys of one flight have its hash tag (see internal/port/key.ts). Lua never builds them. */
  keysOf(id: string): Lua.FlightKeys {
    const name = this.beginning + Key.encodeKey(id)
    return [`${name}:state`, `${name}:followers`, `${name}:marks`, `${name}:outcomes`]
  }

  /** The time limit for a command that is sent now, and for its copies (R3). */
  notAfter(serverMillis = this.runner.serverMillis()): number {
    return serverMillis + this.commandTimeoutMillis
  }

  readonly serverMillisAtMost: FlightStore["serverMillisAtMost"] = (_id, localMillis) =>
    this.runner.synchronized() ? this.runner.serverMillisAt(localMillis) : Infinity

  readonly join: FlightStore["join"] = (request) => {
    const { outbox, runner } = this
    if (outbox !== undefined && runner.synchronized()) {
      return Direct.make((resume) => {
        const call = new Joining(this, request, "First")
        outbox.start(Lua.join, call, call, (rest) => resume(this.forgetOnFailure(request, rest)))
      })
    }
    const joined = runner.synchronized() ? this.joinOnce(request, "First") : Effect.suspend(() => {
      this.joining.set(request.token, true)
      const synchronized = runner.synchronize("join", { waitsForConnection: request.waitsForConnection })
      return Effect.andThen(synchronized, this.joinOnce(request, "AfterTime"))
    })
    return this.forgetOnFailure(request, joined)
  }

  private forgetOnFailure<A, E>({ token }: JoinRequest, joined: Effect.Effect<A, E>): Effect.Effect<A, E> {
    if (Direct.isAnswer(joined)) return joined
    return Effect.tapCause(joined, () => Effect.sync(() => this.joining.delete(token)))
  }

  joinOnce(request: JoinRequest, step: Outbox.Step): Effect.Effect<JoinAnswer, BackendError> {
    const call = new Joining(this, request, step)
    return Outbox.send(this, Lua.join, call, call)
  }

  readonly refresh: FlightStore["refresh"] = (items, waitsForConnection) =>
    this.runner.run(
      Lua.refreshFlights,
      () => ({
        metadata: this.metadata,
        items: items.map(({ id, token, ttlMillis }) => ({ flight: this.keysOf(id), token, ttlMillis }))
      }),
      ([, answers]) =>
        Effect.succeed(answers.map((answer) =>
          answer._tag === "Failed"
            ? { _tag: answer._tag, error: Runner.refusal(Lua.refreshFlights, answer.words) }
            : answer
        )),
      { waitsForConnection }
    )

  readonly finish: FlightStore["finish"] = (request) => {
    const { outbox } = this
    const call = new Finishing(this, request)
    return outbox === undefined || request.payload.length > sharedPayloadMax
      ? Outbox.send(this, Lua.finish, call)
      : Direct.make((resume) => outbox.start(Lua.finish, call, call, resume))
  }

  readonly refuse: FlightStore["refuse"] = ({ id, token }) =>
    this.runner.run(Lua.refuse, () => ({ flight: this.keysOf(id), token }), () => Effect.void)

  // The tombstone has an end by the server's clock, so that clock must be known first.
  readonly leave: FlightStore["leave"] = (request) =>
    Effect.suspend(() => {
      this.joining.delete(request.token)
      return this.runner.synchronized()
        ? this.leaveOnce(request)
        : Effect.andThen(this.runner.synchronize("leaveFlight"), this.leaveOnce(request))
    })

  leaveOnce({ id, token }: Parameters<FlightStore["leave"]>[0]): Effect.Effect<void, BackendError> {
    return this.runner.run(
      Lua.leaveFlight,
      () => ({ flight: this.keysOf(id), token, buriedUntil: this.notAfter() }),
      () => Effect.void
    )
  }

  readonly forget: FlightStore["forget"] = (id) =>
    this.runner.run(Lua.dropKept, () => ({ flight: this.keysOf(id) }), () => Effect.void)

  readonly inspect: FlightStore["inspect"] = (id) =>
    this.runner.run(
      Lua.lookFlight,
      () => ({ flight: this.keysOf(id) }),
      ([, { followers, ledMillis, metadata, remainingMillis }]) =>
        Effect.succeed({ leader: ledMillis < 0 ? undefined : { ledMillis, remainingMillis, metadata }, followers })
    )

  readonly fetch: FlightStore["fetch"] = ({ id, token }) =>
    this.runner.run(
      Lua.fetch,
      () => ({ flight: this.keysOf(id), token }),
      ([, answer]) => Effect.succeed(answer)
    )
}
