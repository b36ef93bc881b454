/** Worker roles that share what a slow source returns, and that source. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { Dlock } from "../../../src/index.js"
import { random } from "../../support/random.js"
import { monotonicMicros } from "../../support/workers.js"

const nowMillis = () => monotonicMicros() / 1_000

export const tokenMillis = 1_000
/** The share of its lifetime for which a token is used. The rest covers the way from the provider to the caller. */
export const usedShare = 0.7
/** Long enough to tell a call that waits for the report from a stall of a busy machine. */
export const sourceMillis = 3_000

interface Token {
  readonly refreshToken: number
  readonly expiresAt: number
}

/** A provider of tokens that accepts each refresh token once, a place to store that, and a slow report. */
export const sources: Effect.Effect<
  {
    readonly url: string
    readonly issuedAt: ReadonlyArray<number>
    readonly counts: { refused: number; reports: number }
  },
  never,
  Scope.Scope
> = Effect.gen(function*() {
  const issuedAt: Array<number> = []
  const counts = { refused: 0, reports: 0 }
  let [valid, stored] = [0, 0]
  const routes: Record<string, (value: number) => unknown> = {
    load: () => stored,
    store: (value) => stored = value,
    exchange: async (value): Promise<Token | null> => {
      if (value !== valid) {
        counts.refused++
        return null
      }
      const refreshToken = ++valid
      // Longer than any caller waits.
      await sleep(150)
      issuedAt.push(nowMillis())
      return { refreshToken, expiresAt: nowMillis() + tokenMillis }
    },
    report: () => sleep(sourceMillis, ++counts.reports)
  }
  const server = createServer(async ({ url = "" }, response) => {
    const [, route = "", value] = url.split("/")
    response.end(JSON.stringify(await routes[route]!(Number(value))))
  })
  yield* Effect.acquireRelease(
    Effect.promise(() => new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening))),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, issuedAt, counts }
})

const get = <A>(url: string) => Effect.promise(async (signal) => await (await fetch(url, { signal })).json() as A)

/** Repeats the call in `count` fibers until the parent sends a message, and then reports the figures. */
const askUntilStopped = (count: number, ask: Effect.Effect<unknown, unknown, Dlock.Dlock>, figures: object) =>
  Effect.suspend(() => {
    let isStopped = false
    process.once("message", () => isStopped = true)
    const paced = Effect.andThen(ask, Effect.suspend(() => Effect.sleep(100 * random())))
    const all = Effect.replicateEffect(Effect.repeat(paced, { until: () => isStopped }), count, { concurrency: count })
    return Effect.map(all, () => process.send!({ type: "figures", ...figures }))
  })

export const shareToken = (source: string, count: number) => {
  const refresh = Effect.gen(function*() {
    const token = yield* get<Token | null>(`${source}/exchange/${yield* get<number>(`${source}/load`)}`)
    if (token === null) return yield* Effect.fail("invalid_grant")
    yield* get(`${source}/store/${token.refreshToken}`)
    return token
  })
  const token = refresh.pipe(Dlock.fanout("token", {
    keep: (exit) => Exit.isSuccess(exit) ? exit.value.expiresAt - (1 - usedShare) * tokenMillis - nowMillis() : 0,
    linger: "30 seconds"
  }))
  const figures = { served: 0, timedOut: 0, expired: 0 }
  const timeoutMillis = 100
  const ask = Effect.gen(function*() {
    // Only a stalled process resumes after this, and no library can keep a token from expiring in a stall.
    const deadline = nowMillis() + timeoutMillis
    const got = yield* Effect.timeoutOption(token, timeoutMillis)
    if (Option.isNone(got)) figures.timedOut++
    else if (got.value.expiresAt <= Math.min(nowMillis(), deadline)) figures.expired++
    else figures.served++
  })
  return askUntilStopped(count, ask, figures)
}

export const shareReport = (source: string, count: number) => {
  const report = Dlock.fanout("report", get<number>(`${source}/report`), { keep: 200, stale: "1 hour" })
  const figures = { served: 0, longestMillis: 0, latest: 0 }
  const ask = Effect.suspend(() => {
    const askedAt = nowMillis()
    return Effect.map(report, (latest) => {
      const longestMillis = Math.max(figures.longestMillis, nowMillis() - askedAt)
      Object.assign(figures, { served: figures.served + 1, longestMillis, latest })
    })
  })
  return Effect.andThen(report, askUntilStopped(count, ask, figures))
}
