/** Plays programs in which the key "k" is lost while a fiber does unrelated work. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import type { Lock } from "../../../src/index.js"
import type { Stage } from "./stage.js"
import { makeStage } from "./stage.js"

export interface Cast extends Stage {
  /** Acquires "k" under a timeout that does not expire. */
  readonly timed: Effect.Effect<Lock.Lock, unknown, Scope.Scope>
  /** The application's scope, which stays open. */
  readonly app: Scope.Scope
  /** It begins before the loss, and ends after it. */
  readonly bystander: Effect.Effect<void>
}

export type Program = (cast: Cast) => Effect.Effect<unknown, unknown, Scope.Scope>

export const makeCast = async (): Promise<Cast> => {
  const stage = await makeStage()
  return {
    ...stage,
    timed: Effect.timeout(stage.a.lock("k"), 9_000),
    app: await stage.world.run(Scope.make()),
    bystander: Effect.andThen(stage.note("begins"), Effect.delay(stage.note("goes on"), 500))
  }
}

/** The count shows that there was a lock to lose. */
export const revoke = ({ b, note, play }: Stage): Promise<void> =>
  play(Effect.flatMap(b.forceRelease("k"), (count) => note(`${count} revoked`)), 1_000)

export const assertSpared = async (program: Program, end: "succeeds" | "fails with Revoked"): Promise<void> => {
  const cast = await makeCast()
  await cast.start(program(cast))
  await revoke(cast)
  assert.deepStrictEqual(cast.events, ["begins", "1 revoked", "goes on", `scope ${end}`])
}
