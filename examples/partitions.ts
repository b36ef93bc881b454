import { Context, Effect, FiberMap, Layer, Schedule, Tracer } from "effect"
import { Dlock, Singleton } from "effect-dlock"

/** Every process runs this. Each partition is worked on by one process, and all processes get an equal share. */
export const spread = <E, R>(
  name: string,
  partitions: number,
  work: (partition: number) => Effect.Effect<never, E, R>
) =>
  Effect.gen(function*() {
    // Each live process holds one permit, so the holders of this semaphore are the members of the group.
    const members = yield* Dlock.semaphore(`${name}:members`, { permits: 100, wait: Infinity, maxHold: Infinity })

    const participate = (ownToken: number) =>
      Effect.gen(function*() {
        const running = yield* FiberMap.make<number>()
        const rebalance = Effect.gen(function*() {
          const { holders } = yield* Dlock.inspect(members.key, "semaphore")
          const rank = holders.filter(({ fencingToken }) => fencingToken < ownToken).length
          for (let partition = 0; partition < partitions; partition++) {
            // The singleton waits until the previous owner has stopped and closed its scope.
            const owned = Layer.launch(Singleton.layer(`${name}:${partition}`, work(partition)))
            if (partition % holders.length !== rank) yield* FiberMap.remove(running, partition)
            else yield* FiberMap.run(running, partition, owned, { onlyIfMissing: true })
          }
        })
        yield* keepRunning(rebalance)
      }).pipe(Effect.scoped, endless)

    yield* keepRunning(members.withPermits(1)(({ fencingToken }) => participate(fencingToken)))
  })

/**
 * Keeps the spans and log lines of work that never ends out of its lock's span, which is never exported. On Effect 3
 * and Effect 4.1, a log line directly in this span has the trace id `noop`.
 */
const endless = <A, E, R>(work: Effect.Effect<A, E, R>) =>
  Effect.withSpan(work, "endless", { root: true, annotations: Context.make(Tracer.DisablePropagation, true) })

/** Runs the effect again a second after it has ended or failed. */
const keepRunning = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  effect.pipe(Effect.ignoreCause({ log: "Warn" }), Effect.repeat(Schedule.spaced("1 second")))
