/**
 * `fanout` shares only the final result. To let every caller watch a long answer grow, this job also appends each chunk
 * to a Redis Stream, through an ioredis client of your own.
 *
 * Each element is the whole text so far, because a new run after a crash may produce different text. Callers poll the
 * stream, since a blocking read would need a connection for each of them.
 */
import { Effect, Fiber, Schedule, Stream } from "effect"
import { Dlock } from "effect-dlock"
import type { Redis } from "ioredis"
import { randomUUID } from "node:crypto"

/** Emits the text so far whenever it has grown. The last element is the complete answer. */
export const sharedAnswer = <R>(redis: Redis, id: string, generate: Stream.Stream<string, never, R>) =>
  Stream.unwrap(Effect.gen(function*() {
    const key = `answer:${id}`
    const answer = yield* Effect.forkScoped(Dlock.fanout(key, publish(redis, key, generate), {
      keep: "10 minutes",
      maxRun: "5 minutes" // an answer that hangs is given up, so that the next call can try again
    }))
    return follow(redis, key).pipe(
      Stream.interruptWhen(Fiber.await(answer)),
      Stream.concat(Stream.fromEffect(Fiber.join(answer)))
    )
  }))

/** Runs in one process. Appends each chunk to a Redis Stream, and returns the whole text. */
const publish = <R>(redis: Redis, key: string, generate: Stream.Stream<string, never, R>) =>
  Effect.gen(function*() {
    const run = randomUUID()
    const append = (chunk: string) =>
      Effect.tryPromise(() => redis.multi().xadd(key, "*", "run", run, "chunk", chunk).expire(key, 60).exec())
    return yield* Stream.mkString(Stream.tap(generate, append))
  })

/** Runs for every caller. Reads the chunks from the beginning, so that a late caller misses none. */
const follow = (redis: Redis, key: string) =>
  Stream.suspend(() => {
    let [from, currentRun, text] = ["-", "", ""]
    const read = Effect.map(Effect.tryPromise(() => redis.xrange(key, from, "+")), (entries) => {
      for (const [entryId, [, run = "", , chunk = ""]] of entries) {
        // If the producing process dies, another one starts over.
        text = run === currentRun ? text + chunk : chunk
        currentRun = run
        from = `(${entryId}`
      }
      return text
    })
    return Stream.fromEffectSchedule(read, Schedule.spaced("50 millis")).pipe(Stream.changes)
  })
