/**
 * The outcome of a request for all callers, and the rules for responses that cannot be shared.
 *
 * A response that can be stored is a success of the flight, and everything else is a failure, because only successes
 * are cached.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { messageOf } from "../port/errors.js"
import { directivesOf, isCacheable } from "./freshness.js"
import { Redaction } from "./redaction.js"
import { listed, type SharedName, valueOf } from "./request.js"

/** An error with its chain of causes. */
interface Cause {
  readonly name: string
  readonly message: string
  readonly code?: string
  readonly cause?: Cause
}

const Cause: Schema.Codec<Cause> = Schema.Struct({
  name: Schema.String,
  message: Schema.String,
  code: Schema.optionalKey(Schema.String),
  cause: Schema.optionalKey(Schema.suspend((): Schema.Codec<Cause> => Cause))
})

export const StoredResponse = Schema.TaggedStruct("Response", {
  status: Schema.Int,
  statusText: Schema.optionalKey(Schema.String),
  headers: Schema.Array(Schema.Tuple([Schema.String, Schema.String])),
  /** `null` for no body, which differs from an empty one. */
  body: Schema.NullOr(Schema.Uint8ArrayFromBase64),
  /** The request headers that the response depends on and the id does not contain. */
  vary: Schema.Array(Schema.Tuple([Schema.String, Schema.NullOr(Schema.String)])),
  /** Whether the handler was about to send the response itself. */
  served: Schema.optionalKey(Schema.Boolean),
  redaction: Schema.optionalKey(Redaction),
  /** What the cache needs for a response that can be stored. See `cache.ts`. */
  stored: Schema.optionalKey(Schema.Struct({
    /** When the response was complete, by the wall clock, and its age then. */
    at: Schema.Number,
    ageMillis: Schema.Number,
    /** How long the response can be sent after that. */
    keepMillis: Schema.Number,
    /** The name of the url's mark, and the mark from before the request. */
    mark: Schema.String,
    since: Schema.String
  }))
})

export type StoredResponse = typeof StoredResponse.Type

const words = {
  description: Schema.optionalKey(Schema.String),
  cause: Schema.optionalKey(Cause)
}

export const HttpOutcome = Schema.Union([
  StoredResponse,
  Schema.TaggedStruct("RequestError", { reason: Schema.Literals(["Transport", "Encode", "InvalidUrl"]), ...words }),
  Schema.TaggedStruct("ResponseError", {
    reason: Schema.Literals(["StatusCode", "Decode", "EmptyBody"]),
    response: StoredResponse,
    ...words
  }),
  /** Each caller must send its own request. */
  Schema.TaggedStruct("Alone", {})
])

export type HttpOutcome = typeof HttpOutcome.Type

export const schema = {
  success: HttpOutcome,
  error: HttpOutcome,
  // SAFETY: the argument is what `success` encodes.
  keepMillis: (outcome: unknown): number => (outcome as Partial<StoredResponse>).stored?.keepMillis ?? 0
}

export const alone: HttpOutcome = { _tag: "Alone" }

/** Chains of causes can be circular. */
const causesMax = 5

const toCause = (error: unknown, depth = 1): Cause => {
  if (!(error instanceof Error)) return { name: "Error", message: messageOf(error) }
  const { cause, code, message, name } = error as Error & { readonly code?: unknown }
  return {
    name,
    message,
    ...typeof code === "string" ? { code } : {},
    ...cause === undefined || depth === causesMax ? {} : { cause: toCause(cause, depth + 1) }
  }
}

/** The fields that all errors of the platform have. */
export const wordsOf = (
  { cause, description }: { readonly cause?: unknown; readonly description?: string | undefined }
): { readonly description?: string; readonly cause?: Cause } => ({
  ...description === undefined ? {} : { description },
  ...cause === undefined ? {} : { cause: toCause(cause) }
})

export const toError = ({ cause, code, message, name }: Cause): Error =>
  Object.assign(
    new Error(message, cause === undefined ? undefined : { cause: toError(cause) }),
    code === undefined ? { name } : { name, code }
  )

/** These headers concern one connection, not the response. */
const hopByHop = new Set([
  "connection",
  "keep-alive",
  "proxy-authenticate",
  "proxy-authentication-info",
  "proxy-connection",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade"
])

type Headers = Readonly<Record<string, string>>

/** More than servers send, and little enough to fit beside any body. */
const headersLengthMax = 16_384

/** The headers that all clients get. */
export const endToEnd = (headers: Headers): ReadonlyArray<readonly [string, string]> => {
  const named = listed(headers["connection"])
  return Object.entries(headers).filter(([name]) => !hopByHop.has(name) && !named.includes(name))
}

const endless = ["text/event-stream", "multipart/x-mixed-replace"]

/** Whether the headers show that the response is for one caller, too long, or endless. */
export const isForOne = (
  { headers, status }: { readonly headers: Headers; readonly status: number },
  maxBytes: number,
  untold: SharedName["untold"]
): boolean => {
  const type = headers["content-type"]?.toLowerCase() ?? ""
  const control = directivesOf(headers)
  return status < 200 || status > 599 || headers["set-cookie"] !== undefined ||
    endless.some((one) => type.startsWith(one)) ||
    control.has("no-store") || control.has("private") ||
    (untold !== undefined && listed(headers["vary"]).includes("*")) ||
    (headers["content-encoding"] === undefined && Number(headers["content-length"] ?? 0) > maxBytes) ||
    !isWritable(headers)
}

const isWritable = (headers: Headers): boolean => {
  const entries = Object.entries(headers)
  return JSON.stringify(entries).length <= headersLengthMax &&
    entries.every(([, value]) => !/[^\t -~\x80-\xff]/.test(value))
}

/** A success if a cache can store the status. */
export const toExit = (outcome: HttpOutcome): Effect.Effect<HttpOutcome, HttpOutcome> =>
  outcome._tag === "Response" && isCacheable(outcome.status) ? Effect.succeed(outcome) : Effect.fail(outcome)

/** The values of the request headers that the response depends on and the id does not contain. */
export const variants = (
  response: Headers,
  request: Headers,
  untold: SharedName["untold"]
): Effect.Effect<StoredResponse["vary"]> => {
  if (untold === undefined) return Effect.succeed([])
  // A server that encodes a body has chosen the encoding, even without a `Vary` header.
  const encoding = response["content-encoding"] === undefined ? [] : ["accept-encoding"]
  const names = new Set([...listed(response["vary"]), ...encoding].filter(untold))
  return Effect.forEach(names, (name) => Effect.map(valueOf(request, name), (value) => [name, value] as const))
}

/** Whether the response fits this request too. */
export const suits = ({ vary }: StoredResponse, request: Headers): Effect.Effect<boolean> =>
  Effect.map(
    Effect.forEach(vary, ([name, value]) => Effect.map(valueOf(request, name), (own) => own === value)),
    (same) => !same.includes(false)
  )

// ------------------------------------------------------------------------------------- responses that cannot be shared

/** A response that is valid while the scope of its job is open. It can close the scope after it was read. */
type Live<A, E> = (close: Effect.Effect<void>) => Effect.Effect<A, E>

/** The result of a job. `live` is set if the response cannot be shared. */
export interface ProducedOutcome<A, E> {
  readonly outcome: HttpOutcome
  readonly live?: Live<A, E>
}

export const notShared = <A, E>(live: Live<A, E>): ProducedOutcome<A, E> => ({ outcome: alone, live })

/** Closes the scope together with `other`. If it closes earlier, `other` forgets it. */
const endWith = (other: Scope.Scope, scope: Scope.Closeable): Effect.Effect<void> =>
  Effect.suspend(() =>
    !Edition.hasFinalizers(scope) ? Effect.void : Effect.flatMap(Scope.fork(other), (link) =>
      Effect.andThen(
        Scope.addFinalizer(link, Effect.uninterruptible(Scope.close(scope, Exit.void))),
        Scope.addFinalizer(scope, Scope.close(link, Exit.void))
      ))
  )

/** Passes a response that cannot be shared to the one caller whose job received it, if that caller still waits. */
export class Handover<A, E> {
  private live: { readonly response: Effect.Effect<A, E>; readonly scope: Scope.Closeable } | undefined
  private isLeft = false

  /** Runs the job in its own scope, because the scope of its caller can close while other callers wait. */
  job<R>(
    produce: Effect.Effect<ProducedOutcome<A, E>, never, R>
  ): Effect.Effect<HttpOutcome, never, Exclude<R, Scope.Scope>> {
    return Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(
        Scope.make(),
        (scope) =>
          Effect.flatMap(Effect.exit(restore(Scope.provide(produce, scope))), (exit) => {
            const outcome = Exit.map(exit, ({ outcome }) => outcome)
            return Exit.isSuccess(exit) && exit.value.live !== undefined
              ? Effect.andThen(this.put(exit.value.live(Scope.close(scope, Exit.void)), scope), outcome)
              : Effect.andThen(Scope.close(scope, Exit.void), outcome)
          })
      )
    )
  }

  private put(response: Effect.Effect<A, E>, scope: Scope.Closeable): Effect.Effect<void> {
    if (this.isLeft) return Scope.close(scope, Exit.void)
    const before = this.live
    this.live = { response, scope }
    return before === undefined ? Effect.void : Scope.close(before.scope, Exit.void)
  }

  /** Takes the live response. It stays valid as long as the caller's scope, or without one until it was read. */
  readonly take: Effect.Effect<Option.Option<Effect.Effect<A, E>>> = Effect.uninterruptible(
    Effect.flatMap(Effect.serviceOption(Scope.Scope), (mine) => {
      const { live } = this
      if (live === undefined) return Effect.succeedNone
      this.live = undefined
      return Effect.as(Option.isSome(mine) ? endWith(mine.value, live.scope) : Effect.void, Option.some(live.response))
    })
  )

  /** The caller was interrupted, or uses another response. */
  readonly leave: Effect.Effect<void> = Effect.suspend(() => {
    this.isLeft = true
    const { live } = this
    this.live = undefined
    return live === undefined ? Effect.void : Scope.close(live.scope, Exit.void)
  })
}
