/** Waits for a state in real time, so a test clock stands still meanwhile. `waitFor` is for promises, `until` for effects. */
import * as Effect from "effect/Effect"
import { setTimeout as sleep } from "node:timers/promises"
import { inspect } from "node:util"

/** The timeout for an event that must happen. Only a bug takes longer, however busy the machine is. */
export const patienceMillis = 25_000

/**
 * Polls `question` every few milliseconds and returns the first accepted answer, by default the first truthy one. After
 * the timeout, rejects with the last answer or error, even if `question` hangs.
 */
export const waitFor = async <A>(
  question: () => A | PromiseLike<A>,
  timeoutMillis: number = patienceMillis,
  accepts: (answer: A) => boolean = Boolean
): Promise<A> => {
  const expired = new AbortController()
  const timer = setTimeout(() => expired.abort(), timeoutMillis)
  const expiry = new Promise<"expired">((resolve) => {
    expired.signal.addEventListener("abort", () => resolve("expired"))
  })
  let last: unknown = "no answer"
  const ask = async () => {
    while (!expired.signal.aborted) {
      try {
        const answer = await question()
        if (accepts(answer)) return { answer }
        last = answer
      } catch (error) {
        last = error
      }
      await sleep(5)
    }
    return "expired" as const
  }
  try {
    const outcome = await Promise.race([ask(), expiry])
    if (outcome !== "expired") return outcome.answer
    throw new Error(`Still not so after ${timeoutMillis} ms. Last seen: ${inspect(last)}`, { cause: last })
  } finally {
    clearTimeout(timer)
    expired.abort()
  }
}

/** Lets forked fibers run until they wait for something. It involves no clock, so the machine's load is irrelevant. */
export const runForkedFibers: Effect.Effect<void> = Effect.asVoid(Effect.repeat(Effect.yieldNow, { times: 200 }))

/** Like `waitFor`. The fiber that has brought the state about continues first. */
export const until = <A>(
  question: () => A | PromiseLike<A>,
  accepts?: (answer: A) => boolean,
  timeoutMillis = 60_000
): Effect.Effect<A> =>
  Effect.tap(Effect.promise(() => waitFor(question, timeoutMillis, accepts)), () => Effect.yieldNow)
