/** The requests for flights that can be part of a batch. Each knows its input, and what its answer means. */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import type {
  CacheAnswer,
  CacheRequest,
  FinishAnswer,
  FinishRequest,
  FlightStore,
  JoinAnswer,
  JoinRequest
} from "../../port/flightStore.js"
import * as Lua from "../lua/generated.js"
import type { AnswerOf } from "../lua/script.js"
import type { BatchKind, Terms } from "../sending/batch.js"
import { longPayloadLength } from "../sending/batch.js"
import type { BatchRequest } from "../sending/request.js"
import { tooLate } from "../sending/request.js"
import type { ScriptServer } from "../sending/scriptServer.js"
import type { Sender } from "../sending/sender.js"
import type { Rechecks } from "./rechecks.js"

/** What these requests need of their store. */
export interface Context {
  readonly sender: Pick<Sender, "send">
  readonly server: Pick<ScriptServer, "isClockKnown" | "millisAt" | "millisSince">
  /** Increases each time the connection closes. A command that is answered in its own epoch was sent only once. */
  readonly epoch: () => number
  readonly inbox: string
  readonly metadata: string
  /** The server refuses a command that arrives later than this, and its copies (R3, late requests). */
  readonly commandTimeoutMillis: number
  readonly keysOf: (id: string) => Lua.FlightKeys
  readonly leave: FlightStore["leave"]
  readonly rechecks: Rechecks
}

export class ReadCached implements BatchRequest<Lua.ReadCachedInput, CacheAnswer, CacheAnswer> {
  readonly script = Lua.readCached
  readonly isNewWork = true
  readonly batch = "reads"
  readonly token: string
  readonly keys: readonly [Lua.CacheKeys]
  readonly waitsForConnection: boolean

  constructor(private readonly context: Context, private readonly request: CacheRequest) {
    const [state, , , outcomes] = context.keysOf(request.id)
    this.keys = [[state, outcomes]]
    this.token = request.known?.run ?? ""
    this.waitsForConnection = request.waitsForConnection
  }

  input(): Lua.ReadCachedInput {
    const { acceptsFailure, keepMillis, maxAgeMillis, staleMillis } = this.request
    return { flight: this.keys[0], keepMillis, staleMillis, acceptsFailure, maxAgeMillis, knownRun: this.token }
  }

  terms(input: Lua.ReadCachedInput): Terms {
    return Lua.packLookupTerms(input)
  }

  read(answer: CacheAnswer, serverMillis: number): Effect.Effect<CacheAnswer> {
    this.context.rechecks.onRead(this.request.known, this.keys[0][0], answer, serverMillis)
    return Effect.succeed(answer)
  }
}

type JoinReply = AnswerOf<typeof Lua.join>

export class Join implements BatchRequest<Lua.JoinInput, JoinReply, JoinAnswer> {
  readonly script = Lua.join
  readonly isNewWork = true
  readonly needsServerTime = true
  readonly batch = "flights"
  readonly token: string
  readonly keys: readonly [Lua.FlightKeys]
  readonly waitsForConnection: boolean
  private firstEpoch: number | undefined
  private wasLate = false

  constructor(private readonly context: Context, private readonly request: JoinRequest) {
    this.token = request.token
    this.keys = [context.keysOf(request.id)]
    this.waitsForConnection = request.waitsForConnection
  }

  isWanted(): boolean {
    return this.request.isWanted()
  }

  input(serverMillis: number): Lua.JoinInput {
    const { context, keys, request, token } = this
    this.firstEpoch ??= context.epoch()
    request.onSend?.()
    return {
      flight: keys[0],
      token,
      inbox: context.inbox,
      metadata: context.metadata,
      notAfter: serverMillis + context.commandTimeoutMillis,
      ttlMillis: request.ttlMillis,
      replaces: request.replaces ?? "",
      keepMillis: request.keepMillis,
      acceptsFailure: request.acceptsFailure,
      rejects: request.rejects ?? ""
    }
  }

  terms(input: Lua.JoinInput): Terms {
    return Lua.packJoinTerms(input)
  }

  success(): Lua.Leads {
    return { _tag: "Leads", remainingMillis: Math.ceil(this.request.ttlMillis), followers: 0, isForgotten: false }
  }

  read(answer: JoinReply): Effect.Effect<JoinAnswer, BackendError> {
    const { epoch, leave, sender } = this.context
    // The server's clock was ahead of our estimate. The join created nothing, and its reply corrected the estimate.
    if (answer._tag === "Late") {
      if (this.wasLate) return Effect.fail(tooLate("join"))
      this.wasLate = true
      return sender.send(this)
    }
    // R36 (flight tombstones): a cached outcome or a cancellation leaves no entry, but a copy of this join may still
    // arrive.
    const hasNoEntry = answer._tag === "Cached" || answer._tag === "Outcome" && this.request.replaces !== undefined
    return hasNoEntry && epoch() !== this.firstEpoch
      ? Effect.as(leave(this.request), answer)
      : Effect.succeed(answer)
  }
}

/** As the script's `endedAt`, this means that the job has ended as the command arrives. */
const atArrival = 0

/** The earliest time that a script does not take for "none". */
export const longAgo = 1

/** The local time from which the age of an outcome counts, if it is to be cached. */
export const agesFrom = ({ endedAt, keepMillis }: FinishRequest): number | undefined =>
  keepMillis > 0 ? endedAt : undefined

export class Finish implements BatchRequest<Lua.FinishInput, FinishAnswer, FinishAnswer> {
  readonly script = Lua.finish
  /** It publishes a message to each follower. */
  readonly isSlow = true
  readonly batch: BatchKind | undefined
  readonly uploadLength: number
  readonly token: string
  readonly keys: readonly [Lua.FlightKeys]
  readonly waitsForConnection: boolean

  constructor(private readonly context: Context, private readonly request: FinishRequest) {
    // A long payload is sent by itself, so that batches stay small.
    this.batch = request.payload.length <= longPayloadLength ? "flights" : undefined
    this.uploadLength = this.batch === undefined ? request.payload.length : 0
    this.token = request.token
    this.keys = [context.keysOf(request.id)]
    this.waitsForConnection = request.waitsForConnection
  }

  input(serverMillis: number): Lua.FinishInput {
    const { context, keys, request, token } = this
    return {
      flight: keys[0],
      token,
      payload: request.payload,
      notAfter: serverMillis + context.commandTimeoutMillis,
      retentionMillis: request.retentionMillis,
      keepMillis: request.keepMillis,
      staleMillis: request.staleMillis,
      isFailure: request.isFailure,
      endsCache: request.endsCache ?? false,
      endedAt: this.endedAt()
    }
  }

  /**
   * R59 (the age of an outcome): the end of the job by the server's clock. If another server has taken over while the
   * request waited, that clock is unknown, and so is the age.
   */
  private endedAt(): number {
    const { server } = this.context
    const endedAt = agesFrom(this.request)
    if (endedAt === undefined) return atArrival
    return server.isClockKnown ? Math.max(longAgo, server.millisAt(endedAt)) : longAgo
  }

  terms(input: Lua.FinishInput): Terms {
    return Lua.packFinishTerms(input)
  }

  success(): FinishAnswer {
    return { _tag: "Accepted" }
  }

  read(answer: FinishAnswer): Effect.Effect<FinishAnswer> {
    return Effect.succeed(answer)
  }
}
