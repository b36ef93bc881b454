/** A source that a test feeds, and viewers of the shared stream "id". */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { Dlock } from "../../src/index.js"
import { patienceMillis, until } from "./until.js"

/** "end" ends the source. */
export const makeFeed = Effect.map(Queue.unbounded<string>(), (queue) => ({
  source: Stream.takeWhile(Stream.forever(Stream.fromEffect(Queue.take(queue))), (part) => part !== "end"),
  give: (part: string) => Queue.offer(queue, part)
}))

/** `all` has the parts, and then "end" or the reason of the error. */
export const watch = (
  dlock: Dlock.Service,
  source: Stream.Stream<string>,
  options?: { readonly ttl: Duration.Input }
) =>
  Effect.gen(function*() {
    const parts: Array<string> = []
    const fiber = yield* dlock.fanoutStream("id", source, options).pipe(
      Stream.runForEach((part) => Effect.sync(() => parts.push(part))),
      Effect.match({ onSuccess: () => "end", onFailure: ({ reason }) => reason }),
      Effect.forkChild
    )
    return {
      has: (count: number) => until(() => parts.length >= count, undefined, patienceMillis),
      all: Effect.map(Fiber.join(fiber), (end): ReadonlyArray<string> => [...parts, end])
    }
  })
