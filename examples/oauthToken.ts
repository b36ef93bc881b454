/** Read "Refreshing an OAuth token" in docs/recipes.md before you change this. */
import { Cause, Context, Duration, Effect, Exit, Schedule, Schema } from "effect"
import { Dlock } from "effect-dlock"

export interface Tokens {
  readonly accessToken: string
  readonly refreshToken: string
  readonly expiresInSeconds: number
}

/** The reason is logged, and stored in Redis, so it must not contain a token. */
export class RefreshFailed extends Schema.TaggedError<RefreshFailed>()("RefreshFailed", { reason: Schema.String }) {
  override get message() {
    return this.reason
  }
}

const Access = Schema.Struct({ accessToken: Schema.String, expiresInSeconds: Schema.Number })

/** Your database, and the token endpoint of the provider. Give each function a timeout, such as 3 seconds. */
export class OAuth extends Context.Service<OAuth, {
  /** The id of the account's current grant. Store a new one with the refresh token whenever the user connects. */
  readonly grantOf: (account: string) => Effect.Effect<string>
  readonly loadRefreshToken: (grant: string) => Effect.Effect<string>
  /** Must change only the row with that grant, so that a late refresh cannot overwrite a newer one. */
  readonly saveRefreshToken: (grant: string, refreshToken: string) => Effect.Effect<void>
  readonly exchange: (refreshToken: string) => Effect.Effect<Tokens, RefreshFailed>
}>()("app/OAuth") {}

const refresh = (grant: string) =>
  Effect.gen(function*() {
    const oauth = yield* OAuth
    // Load it inside the job, because another process may have replaced it.
    const current = yield* oauth.loadRefreshToken(grant)
    const { accessToken, expiresInSeconds, refreshToken } = yield* oauth.exchange(current)
    // The old refresh token is spent, and this is the only copy of the new one.
    yield* oauth.saveRefreshToken(grant, refreshToken).pipe(
      Effect.catchDefect((defect) => Effect.fail(defect)),
      Effect.retry({ times: 3, schedule: Schedule.exponential("200 millis") }),
      Effect.orDie
    )
    return { accessToken, expiresInSeconds }
  }).pipe(
    // Log every failure, because it can lock the account out. Log only the message, because the fields of an error can
    // hold the token.
    Effect.tapCause((cause) => {
      const error = Cause.squash(cause)
      return Effect.logError(
        `refreshing ${grant} failed: ${error instanceof Error ? error.message : "unknown error"}`
      )
    }),
    Effect.uninterruptible // a shutdown must not come between the exchange and the save
  )

/**
 * Call this outside of any transaction, because a rollback would lose the new refresh token.
 * After a 401, call it again with the token that the API has rejected.
 */
export const accessToken = Effect.fn(function*(account: string, rejected?: string) {
  const grant = yield* (yield* OAuth).grantOf(account)
  const { accessToken } = yield* Dlock.fanout(`oauth:${grant}`, refresh(grant), {
    schema: { success: Access, error: RefreshFailed },
    // If there is no cached token, a failure is cached briefly, so that callers do not flood a provider that is down.
    keep: (exit) => Exit.isSuccess(exit) ? Duration.seconds(exit.value.expiresInSeconds * 0.8) : "5 seconds",
    accept: ({ accessToken }) => accessToken !== rejected,
    linger: "30 seconds",
    maxRun: "30 seconds"
  })
  return accessToken
})
