/**
 * Stores responses for all processes, as a shared cache does (RFC 9111). `freshness.ts` says which, and for how long.
 *
 * Each url has a cache generation, a random value in the store. A response records the generation from before its
 * request was sent, and an unsafe request starts a new one. That invalidates all variants of the url in all processes,
 * whether they are stored or still on their way.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../DlockError.js"
import type * as Fanout from "../../Fanout.js"
import { logWarning } from "../diagnostics/log.js"
import { makeSecret } from "../util/tokens.js"
import * as Freshness from "./freshness.js"
import * as Outcome from "./storedResponse.js"

export interface CacheSettings {
  /** 0 for no cache. */
  readonly keepMillis: number
  readonly fanout: Fanout.AnyOptions & { readonly schema: typeof Outcome.schema }
}

/** A request that can share its response. */
export interface ShareableRequest {
  readonly id: string
  /** What the log shows instead of the id. */
  readonly logName: string
  /** The flight id under which the generation of its url is cached. */
  readonly generationId: Effect.Effect<string>
  readonly headers: Readonly<Record<string, string>>
  /** Whether this process creates the response itself, and does not request it from another server. */
  readonly isOrigin: boolean
}

type SharingError = BackendError | FanoutError | InvalidKeyError

/**
 * A generation must outlive most of its responses, because those that are still stored when it expires become
 * invalid.
 */
const generationMillis = (keepMillis: number): number =>
  Math.min(10 * keepMillis, keepMillis + Duration.toMillis("1 day"))

/** The generation of a write must also outlive the requests that were under way. */
const writeMillis = (keepMillis: number): number =>
  Math.max(generationMillis(keepMillis), Duration.toMillis("1 minute"))

/** Marks a generation that a read has started, because there was none. Before 4.13, none has this mark. */
const unwritten = "unwritten "

const isUnwritten = (generation: unknown): boolean => String(generation).startsWith(unwritten)

/** A read starts a generation if there is none, and a write always. The result is undefined while the store is down. */
const generationFor = (
  purpose: "read" | "write",
  dlock: Dlock.Service,
  { fanout: { onBackendError, ttl }, keepMillis }: CacheSettings,
  generationId: string
): Effect.Effect<string | undefined, SharingError> =>
  Effect.suspend(() => {
    let isKnown = true
    const millisOf = (generation: unknown) => (isUnwritten(generation) ? generationMillis : writeMillis)(keepMillis)
    const schema = { success: Schema.String, error: Schema.String, keepMillis: millisOf }
    const keep = purpose === "read" ? Math.min(writeMillis(keepMillis), Duration.toMillis("365 days")) : undefined
    const options = { onBackendError, ttl, keep, schema, onAlone: () => isKnown = false }
    const start = Effect.sync(() => (purpose === "read" ? unwritten : "") + makeSecret())
    return Effect.map(dlock.fanout(generationId, start, options), (generation) => isKnown ? generation : undefined)
  })

/** Starts a new generation, so that no process serves a response that was requested before. */
export const invalidate = (
  dlock: Dlock.Service,
  settings: CacheSettings,
  generationId: Effect.Effect<string>
): Effect.Effect<void> =>
  Effect.flatMap(generationId, (id) => generationFor("write", dlock, settings, id)).pipe(
    // It can join a read that is just starting a generation.
    Effect.repeat({ while: isUnwritten }),
    Effect.asVoid,
    Effect.catchCause((cause) =>
      logWarning("Stored responses could not be invalidated, and can be sent until they are stale", cause)
    )
  )

/** Adds what the cache must know. A response that cannot be stored needs its generation too, for callers that join. */
const toStorable = (
  outcome: Outcome.HttpOutcome,
  { headers, isOrigin }: ShareableRequest,
  keepMillis: number,
  { at, requestedAt }: { readonly requestedAt: number; readonly at: number },
  generation: { readonly mark: string; readonly since: string }
): Outcome.HttpOutcome => {
  const notStored = { at, ageMillis: at - requestedAt, keepMillis: 0, ...generation }
  if (outcome._tag === "ResponseError") return { ...outcome, response: { ...outcome.response, stored: notStored } }
  if (outcome._tag !== "Response") return outcome
  const responseHeaders = Object.fromEntries(outcome.headers)
  const received = {
    status: outcome.status,
    headers: responseHeaders,
    at,
    // An origin that forwards the response of another server shows that by the header `age`.
    requestedAt: isOrigin && responseHeaders["age"] === undefined ? at : requestedAt
  }
  const millis = Freshness.storableMillis(headers, received, keepMillis)
  return millis === 0 ? { ...outcome, stored: notStored } : {
    ...outcome,
    headers: Object.entries(Freshness.dated(received)),
    stored: { at, ageMillis: Freshness.ageMillisOf(received), keepMillis: millis, ...generation }
  }
}

type Stored = NonNullable<Outcome.StoredResponse["stored"]>

const storedOf = (outcome: Outcome.HttpOutcome): Stored | undefined =>
  outcome._tag === "Response" ? outcome.stored : outcome._tag === "ResponseError" ? outcome.response.stored : undefined

/** For a response that has just arrived. While the store is down, nothing is invalidated. */
const mayPrecedeWrite = ({ ageMillis, since }: Stored, current: string | undefined, keepMillis: number): boolean => {
  if (current === undefined || current === since) return false
  // The generation has only expired, unless the request took so long that the one of a write could expire too.
  return !isUnwritten(current) || ageMillis >= writeMillis(keepMillis)
}

const withAge = (response: Outcome.StoredResponse, ageMillis: number): Outcome.StoredResponse => ({
  ...response,
  headers: [
    ...response.headers.filter(([name]) => name !== "age"),
    ["age", String(Math.floor(ageMillis / 1_000))]
  ]
})

/** An outcome that is never stored travels as a failure of its flight. */
const withFailures = <R>(
  shared: Effect.Effect<Outcome.HttpOutcome, Outcome.HttpOutcome | SharingError, R>
): Effect.Effect<Outcome.HttpOutcome, SharingError, R> =>
  Effect.catch(
    shared,
    (error) =>
      error._tag === "BackendError" || error._tag === "FanoutError" || error._tag === "InvalidKeyError"
        ? Effect.fail(error)
        : Effect.succeed(error)
  )

/** Returns the outcome of the job for all callers, or a fresh stored response. */
export const share = <R>(
  dlock: Dlock.Service,
  settings: CacheSettings,
  request: ShareableRequest,
  job: Effect.Effect<Outcome.HttpOutcome, never, R>
): Effect.Effect<Outcome.HttpOutcome, SharingError, R> => {
  const { keepMillis } = settings
  const { headers, id, logName } = request
  const fanout = { logName, ...settings.fanout }
  if (keepMillis === 0) return withFailures(dlock.fanout(id, Effect.flatMap(job, Outcome.toExit), fanout))
  return Effect.gen(function*() {
    const arrivedAt = yield* Clock.currentTimeMillis
    const generationId = yield* request.generationId
    // The generation is read while the response is requested, so a silent Redis delays a request only once.
    const reading = yield* Effect.forkChild(
      Effect.interruptible(generationFor("read", dlock, settings, generationId))
    )
    let hasRunJob = false
    const storableJob = Effect.gen(function*() {
      hasRunJob = true
      const exit = yield* Fiber.await(reading)
      // An unknown generation must match no other.
      const since = Exit.isSuccess(exit) && exit.value || makeSecret()
      const requestedAt = yield* Clock.currentTimeMillis
      const outcome = yield* job
      const at = yield* Clock.currentTimeMillis
      return yield* Outcome.toExit(
        toStorable(outcome, request, keepMillis, { requestedAt, at }, { mark: generationId, since })
      )
    })
    const join = (keep?: Duration.Duration) => withFailures(dlock.fanout(id, storableJob, { ...fanout, keep }))
    // With `key`, the response can belong to another url.
    const currentOf = ({ mark }: Stored) =>
      mark === generationId ? Fiber.join(reading) : generationFor("read", dlock, settings, mark)

    /** A request that was under way can precede a write. The next one is sent after this caller has arrived. */
    const unlessOutdated = (outcome: Outcome.HttpOutcome) =>
      Effect.gen(function*() {
        const stored = storedOf(outcome)
        if (hasRunJob || stored === undefined) return outcome
        // If the store is down, the generation of another url would only take as long again.
        if ((yield* Fiber.join(reading)) === undefined) return outcome
        return mayPrecedeWrite(stored, yield* currentOf(stored), keepMillis) ? yield* join() : outcome
      })

    const outcome = yield* join(Freshness.wantsFresh(headers) ? undefined : Duration.millis(keepMillis))
    if (hasRunJob || outcome._tag !== "Response" || !outcome.stored?.keepMillis) return yield* unlessOutdated(outcome)
    const { stored } = outcome
    const residentMillis = Math.max(0, (yield* Clock.currentTimeMillis) - stored.at)
    const ageMillis = stored.ageMillis + residentMillis
    const isFromStore = stored.at <= arrivedAt
    const isAccepted = !isFromStore || Freshness.accepts(headers, ageMillis, stored.keepMillis - residentMillis)
    if (isAccepted && (yield* currentOf(stored)) === stored.since) {
      return isFromStore ? withAge(outcome, ageMillis) : outcome
    }
    // A new response replaces the stored one.
    return yield* Effect.flatMap(join(), unlessOutdated)
  })
}
