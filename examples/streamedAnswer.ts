import { Effect, Fiber, Schedule, Stream } from "effect"
import { Dlock } from "effect-dlock"
import type { Redis } from "ioredis"

const interval = Schedule.spaced("100 millis")
const warn = (error: unknown) => Effect.logWarning("The preview failed", error)

/** Emits the text so far whenever it has grown. The last element is the complete answer. */
export const sharedAnswer = <R>(redis: Redis, id: string, generate: Stream.Stream<string, never, R>) =>
  Stream.unwrap(Effect.gen(function*() {
    const key = `preview:${id}`
    const answer = yield* Effect.forkScoped(Dlock.fanout(`answer:${id}`, publish(redis, key, generate), {
      keep: "10 minutes",
      maxRun: "5 minutes" // an answer that hangs is cancelled, so that the next call can try again
    }))
    return follow(redis, key).pipe(
      Stream.interruptWhen(Fiber.await(answer)),
      Stream.concat(Stream.fromEffect(Fiber.join(answer)))
    )
  }))

/** Runs in one process. Saves the preview in the background, and returns the whole text. */
const publish = <R>(redis: Redis, key: string, generate: Stream.Stream<string, never, R>) =>
  Effect.scoped(Effect.gen(function*() {
    let text = ""
    // A retry must not show the text of this run. After a crash, the key expires instead.
    const remove = Effect.tryPromise(() => redis.del(key))
    yield* Effect.addFinalizer(() => remove.pipe(Effect.timeout("1 second"), Effect.catch(warn)))
    const save = Effect.tryPromise(() => redis.set(key, text, "EX", 5))
    yield* save.pipe(Effect.repeat(interval), Effect.catch(warn), Effect.forkScoped)
    yield* Stream.runForEach(generate, (chunk) => Effect.sync(() => text += chunk))
    return text
  }))

/** Runs for every caller. */
const follow = (redis: Redis, key: string) =>
  Stream.fromEffectSchedule(Effect.tryPromise(async () => await redis.get(key) ?? ""), interval).pipe(
    Stream.filter((text) => text !== ""),
    Stream.changes,
    Stream.catch((error) => Stream.fromEffectDrain(warn(error)))
  )
