/**
 * Stores responses for all processes, as a shared cache does (RFC 9111). `freshness.ts` says which, and for how long.
 *
 * Each url has a cache generation, a random value in the store. A response records the generation from before its
 * request was sent, and an unsafe request starts a new one. That invalidates all variants of the url in all processes,
 * whether they are stored or still on their way.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type * as Dlock from "../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../DlockError.js"
import type * as Fanout from "../../Fanout.js"
import { logWarning } from "../diagnostics/log.js"
import { makeSecret } from "../util/tokens.js"
import { fanoutForHttp } from "./entry.js"
import * as Freshness from "./freshness.js"
import * as Outcome from "./storedResponse.js"

export interface CacheSettings {
  /** 0 for no cache. */
  readonly keepMillis: number
  /** See `HttpTerms`. */
  readonly orphanMillis: number | undefined
  readonly fanout: Fanout.AnyOptions & { readonly schema: typeof Outcome.schema }
}

/** A request that can share its response. */
export interface ShareableRequest {
  readonly id: string
  /** What the log shows instead of the id. */
  readonly logName: string
  /** The flight id under which the generation of its url is cached. */
  readonly generationId: string
  /** Begins that generation for a client that has written to the same path (see `ownWrites.ts`). */
  readonly ownWrite?: string
  readonly headers: Readonly<Record<string, string>>
  /** Whether this process creates the response itself, and does not request it from another server. */
  readonly isOrigin: boolean
}

type SharingError = BackendError | FanoutError | InvalidKeyError

const minuteMillis = 60_000
const dayMillis = 86_400_000

/**
 * A generation must outlive most of its responses, because those that are still stored when it expires become
 * invalid.
 */
const generationMillis = (keepMillis: number): number => Math.min(10 * keepMillis, keepMillis + dayMillis)

/** The generation of a write must also outlive the requests that were under way. */
const writeMillis = (keepMillis: number): number => Math.max(generationMillis(keepMillis), minuteMillis)

/** Marks a generation that a read has started, because there was none. None that 4.12 or earlier has stored has it. */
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
    const schema = { success: Schema.String, error: Schema.String, keepMillis: millisOf, isInternal: true }
    const keep = purpose === "read" ? Math.min(writeMillis(keepMillis), 365 * dayMillis) : undefined
    const options = { onBackendError, ttl, keep, schema }
    const onAlone = () => isKnown = false
    const start = Effect.sync(() => (purpose === "read" ? unwritten : "") + makeSecret())
    const shared = fanoutForHttp(dlock, generationId, start, options, { onAlone })
    return Effect.map(shared, (generation) => isKnown ? generation : undefined)
  })

/**
 * Starts a new generation, so that no process serves a response that was requested before. Returns whether the store
 * has it.
 */
export const invalidate = (
  dlock: Dlock.Service,
  settings: CacheSettings,
  generationId: string
): Effect.Effect<boolean> =>
  generationFor("write", dlock, settings, generationId).pipe(
    // It can join a read that is just starting a generation.
    Effect.repeat({ while: isUnwritten }),
    Effect.map((generation) => generation !== undefined),
    Effect.catchCause((cause) =>
      Effect.as(
        logWarning("Stored responses could not be invalidated, and can be sent until they are stale", cause),
        false
      )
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

type StorableResponse = Outcome.StoredResponse & { readonly stored: Stored }

const isStorable = (outcome: Outcome.HttpOutcome): outcome is StorableResponse =>
  outcome._tag === "Response" && (outcome.stored?.keepMillis ?? 0) > 0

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

const joinFlight = <R>(
  dlock: Dlock.Service,
  { fanout, orphanMillis }: CacheSettings,
  { id, logName }: ShareableRequest,
  job: Effect.Effect<Outcome.HttpOutcome, never, R>,
  caching?: { readonly keep: number | undefined; readonly accept: (cached: Outcome.HttpOutcome) => boolean }
): Effect.Effect<Outcome.HttpOutcome, SharingError, R> => {
  const shared = Effect.flatMap(job, Outcome.toExit)
  return withFailures(fanoutForHttp(dlock, id, shared, { ...fanout, ...caching }, { logName, orphanMillis }))
}

/** One caller's way through the cache. */
class CachedRead<R> {
  private hasRunJob = false
  /** Whether the cache has served this caller, which has then not waited for a request. */
  private wasCached = false

  constructor(
    private readonly dlock: Dlock.Service,
    private readonly settings: CacheSettings,
    private readonly request: ShareableRequest,
    private readonly job: Effect.Effect<Outcome.HttpOutcome, never, R>,
    private readonly arrivedAt: number,
    private readonly generation: Fiber.Fiber<string | undefined, SharingError>
  ) {}

  /** Waits for two requests at most: one that was under way, and the next, which is sent after this caller arrived. */
  *outcome() {
    const keep = Freshness.wantsFresh(this.request.headers) ? undefined : this.settings.keepMillis
    let outcome = yield* this.join(keep)
    if (!this.hasRunJob && isStorable(outcome)) {
      const valid = yield* this.ifValid(outcome)
      if (valid !== undefined) return valid
      if (!this.wasCached) return yield* this.join()
      // A new response replaces the stored one, unless another caller's has done so since the read.
      outcome = yield* this.join(keep, outcome.stored)
    }
    return (yield* this.mayBeOutdated(outcome)) ? yield* this.join() : outcome
  }

  private join(keep?: number, rejected?: Stored): Effect.Effect<Outcome.HttpOutcome, SharingError, R> {
    // Only an outcome from the cache is offered to `accept`.
    const accept = (cached: Outcome.HttpOutcome) => {
      this.wasCached = true
      return rejected === undefined || storedOf(cached)?.at !== rejected.at
    }
    return joinFlight(this.dlock, this.settings, this.request, this.storableJob, { keep, accept })
  }

  private get storableJob(): Effect.Effect<Outcome.HttpOutcome, never, R> {
    const { generation, job, request, settings: { keepMillis } } = this
    const onStart = () => this.hasRunJob = true
    return Effect.gen(function*() {
      onStart()
      const exit = yield* Fiber.await(generation)
      // An unknown generation must match no other.
      const since = Exit.isSuccess(exit) && exit.value || makeSecret()
      const requestedAt = yield* Clock.currentTimeMillis
      const outcome = yield* job
      const at = yield* Clock.currentTimeMillis
      return toStorable(outcome, request, keepMillis, { requestedAt, at }, { mark: request.generationId, since })
    })
  }

  /** With `key`, the response can belong to another url. */
  private currentGenerationOf({ mark }: Stored): Effect.Effect<string | undefined, SharingError> {
    const { dlock, generation, request: { generationId }, settings } = this
    return mark === generationId ? Fiber.join(generation) : generationFor("read", dlock, settings, mark)
  }

  /** The response as this caller gets it, unless it is too old for the caller or was invalidated. */
  private ifValid(response: StorableResponse): Effect.Effect<Outcome.StoredResponse | undefined, SharingError> {
    const { stored } = response
    return Effect.flatMap(Clock.currentTimeMillis, (now) => {
      const residentMillis = Math.max(0, now - stored.at)
      const ageMillis = stored.ageMillis + residentMillis
      const isFromStore = stored.at <= this.arrivedAt
      if (isFromStore && !Freshness.accepts(this.request.headers, ageMillis, stored.keepMillis - residentMillis)) {
        return Effect.succeed(undefined)
      }
      return Effect.map(this.currentGenerationOf(stored), (current) => {
        if (current !== stored.since) return undefined
        return isFromStore ? withAge(response, ageMillis) : response
      })
    })
  }

  /** Whether the outcome is that of a request which was under way, and can precede a write. */
  private mayBeOutdated(outcome: Outcome.HttpOutcome): Effect.Effect<boolean, SharingError> {
    const stored = storedOf(outcome)
    if (this.hasRunJob || stored === undefined) return Effect.succeed(false)
    const precedesWrite = (current: string | undefined) => mayPrecedeWrite(stored, current, this.settings.keepMillis)
    // If the store is down, the generation of another url would only take as long again.
    return Effect.flatMap(
      Fiber.join(this.generation),
      (own) => own === undefined ? Effect.succeed(false) : Effect.map(this.currentGenerationOf(stored), precedesWrite)
    )
  }
}

/** Returns the outcome of the job for all callers, or a fresh stored response. */
export const share = <R>(
  dlock: Dlock.Service,
  settings: CacheSettings,
  request: ShareableRequest,
  job: Effect.Effect<Outcome.HttpOutcome, never, R>
): Effect.Effect<Outcome.HttpOutcome, SharingError, R> => {
  if (settings.keepMillis === 0) return joinFlight(dlock, settings, request, job)
  // The generation is read while the response is requested, so a silent Redis delays a request only once.
  const forked = generationFor("read", dlock, settings, request.generationId).pipe(
    Effect.map((stored) => stored && (request.ownWrite ?? "") + stored),
    Effect.interruptible,
    Effect.forkChild
  )
  return Effect.flatMap(Clock.currentTimeMillis, (arrivedAt) =>
    Effect.flatMap(forked, (generation) => {
      const read = new CachedRead(dlock, settings, request, job, arrivedAt, generation)
      // R82 (leftover work): the response can belong to another url, and then it has not waited for this generation.
      return Effect.ensuring(Effect.gen(() => read.outcome()), Fiber.interrupt(generation))
    }))
}
