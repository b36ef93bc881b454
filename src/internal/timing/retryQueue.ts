/**
 * Requests that must reach the store, such as the release of a lock. `RetryQueue` retries each of them until the store
 * confirms it, or until its entry has expired there anyway.
 */
import * as Edition from "#edition"
import type * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../DlockError.js"
import { logIfDefect } from "../diagnostics/defects.js"
import type { Failed } from "../port/store.js"
import { detached } from "../runtime/background.js"
import { makeFork } from "../runtime/fibers.js"
import type { WaitGroup } from "../runtime/waitGroup.js"
import { monotonic } from "./clock.js"
import { closeWithin, retryDelayMillis, retryDelayMillisMax } from "./limits.js"

export interface RetriedRequest {
  /** Sends the request once. Fails if anything is left to do. */
  readonly attempt: Effect.Effect<void, BackendError>
  /** Local time after which the request is not retried. */
  readonly until: number
  /** Called if the last attempt has failed. */
  readonly onGivenUp?: (cause: Cause.Cause<BackendError>) => void
}

export class RetryQueue {
  /** Requests that wait for their next attempt. */
  private readonly paused = new Set<() => void>()
  private isClosed = false
  /** The number of requests that callers send themselves. Closing waits for them too. */
  private awaited = 0
  private onIdle: (() => void) | undefined

  constructor(
    private readonly clock: Clock.Clock,
    /** Runs an attempt in the background. Closing waits for it. */
    private readonly send: (attempt: Effect.Effect<void, BackendError>) => Edition.AnyFiber,
    /** Runs a pause. Closing ends it. */
    private readonly pause: (pause: Effect.Effect<void>) => void
  ) {}

  /** Sends the request and waits for the answer. Run it uninterruptibly. A failure is retried in the background. */
  now(request: RetriedRequest): Effect.Effect<void, BackendError> {
    return this.attempt(request, retryDelayMillis)
  }

  /**
   * Sends the request in the background. It is sent before this returns, so before any later request. Its first attempt
   * becomes part of `work`.
   */
  later(request: RetriedRequest, work?: WaitGroup): void {
    const attempt = this.send(this.now(request))
    work?.addFiber(attempt)
  }

  /** Takes over a request whose first attempt the caller has made itself. */
  afterFailure(request: RetriedRequest, cause: Cause.Cause<BackendError>): void {
    this.retry(request, cause, retryDelayMillis)
  }

  /** A caller is about to send a request itself. Closing waits until `end` is called. */
  begin(): void {
    this.awaited++
  }

  end(): void {
    if (--this.awaited === 0) this.onIdle?.()
  }

  /** Suspends until all requests that have begun have ended. */
  readonly idle = Edition.callback<void>((resume) => {
    this.onIdle = () => resume(Effect.void)
    if (this.awaited === 0) this.onIdle()
  })

  /** Sends everything that waits for its next attempt, because the store may be back. Retries nothing afterwards. */
  close(): void {
    this.isClosed = true
    for (const retry of this.paused) retry()
  }

  private attempt(request: RetriedRequest, pauseMillis: number): Effect.Effect<void, BackendError> {
    return Effect.tapCause(
      request.attempt,
      (cause) => Effect.sync(() => this.retry(request, cause, pauseMillis))
    )
  }

  private retry(request: RetriedRequest, cause: Cause.Cause<BackendError>, pauseMillis: number): void {
    if (this.isClosed || monotonic(this.clock) >= request.until) return request.onGivenUp?.(cause)
    const nextPauseMillis = Math.min(2 * pauseMillis, retryDelayMillisMax)
    const retry = (): void => {
      if (this.paused.delete(retry)) this.send(this.attempt(request, nextPauseMillis))
    }
    this.paused.add(retry)
    this.pause(Effect.delay(Effect.sync(retry), Duration.millis(pauseMillis)))
  }
}

export const makeRetryQueue: Effect.Effect<RetryQueue, never, Scope.Scope> = Effect.gen(function*() {
  const clock = yield* Effect.clockWith(Effect.succeed)
  const attempts = yield* FiberSet.make<void>()
  const run = yield* FiberSet.runtime(attempts)()
  // `attempt` has handled its failure: it retries the request, or gives up once the entry has expired anyway.
  const send = (attempt: Effect.Effect<void, BackendError>) =>
    detached(() => run(Effect.interruptible(Effect.catchCause(attempt, logIfDefect))))
  const pause = yield* makeFork
  const queue = new RetryQueue(clock, send, pause)
  yield* Effect.addFinalizer(() => {
    queue.close()
    const done = Effect.andThen(queue.idle, FiberSet.awaitEmpty(attempts))
    return done.pipe(Effect.interruptible, Effect.timeout(closeWithin), Effect.ignore)
  })
  return queue
})

/** An attempt that sends several items. The next attempt sends only those that the store could not handle. */
export const confirmEach = <Item, Answer extends { readonly _tag: string }>(
  items: ReadonlyArray<Item>,
  send: (items: ReadonlyArray<Item>, attempt: number) => Effect.Effect<ReadonlyArray<Answer | Failed>, BackendError>
): Effect.Effect<void, BackendError> => {
  let unconfirmed = items
  let attempts = 0
  return Effect.suspend(() =>
    Effect.flatMap(send(unconfirmed, ++attempts), (answers) => {
      unconfirmed = unconfirmed.filter((_, i) => answers[i]?._tag === "Failed")
      const failure = answers.find((answer): answer is Failed => answer._tag === "Failed")
      return failure === undefined ? Effect.void : Effect.fail(failure.error)
    })
  )
}
