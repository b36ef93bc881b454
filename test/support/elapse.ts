import * as Effect from "effect/Effect"

/** Waits for at least that long in real time. A timer of Node can fire up to a millisecond early. */
export const elapse = (millis: number): Effect.Effect<void> => Effect.sleep(millis + 1)
