import { Effect } from "effect"
import { Singleton } from "effect-dlock"

/** Only the leader is subscribed. `subscribe` stands for your broker's client. */
export const layerConsumer = <E, R>(topic: string, subscribe: Effect.Effect<{ close: Effect.Effect<void> }, E, R>) =>
  Singleton.layer(topic, Effect.acquireRelease(subscribe, (subscription) => subscription.close))
