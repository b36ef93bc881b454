import { Effect } from "effect"
import { Singleton } from "effect-dlock"

/** Your broker's client. For a BullMQ `Worker` with `autorun: false`, wrap both methods in `Effect.promise`. */
interface Consumer<E> {
  /** Runs for as long as it consumes. */
  readonly run: Effect.Effect<void, E>
  /** Succeeds when the work in progress has ended. */
  readonly close: Effect.Effect<void>
}

/** Only the leader has a consumer. */
export const layerConsumer = <E, R>(topic: string, makeConsumer: Effect.Effect<Consumer<E>, E, R>) => {
  // A consumer cannot close while a job hangs or its broker is down, so it gets a deadline.
  const close = (consumer: Consumer<E>) =>
    consumer.close.pipe(
      Effect.interruptible,
      Effect.timeout("30 seconds"),
      Effect.ignoreCause({ log: "Error", message: `The consumer of "${topic}" did not close` })
    )
  const term = Effect.gen(function*() {
    const consumer = yield* Effect.acquireRelease(Effect.timeout(makeConsumer, "30 seconds"), close)
    yield* consumer.run
    // If the work simply returned, this process would stay leader without consuming.
    return yield* Effect.die(new Error("The consumer has stopped by itself"))
  })
  return Singleton.layer(topic, term)
}
