/** On a version of Effect whose stack has changed, scoped locks still work, and a warning says what differs. */
import * as Edition from "#edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { vi } from "vitest"
import { makeStage } from "../lifetime/stage.js"

// What these functions do when the fields that they use were renamed.
vi.mock("#edition", async (original) => {
  const edition = await original<typeof Edition>()
  const Internals: typeof Edition.Internals = {
    ...edition.Internals,
    observeHeirs: () => {},
    hookLastCatch: edition.Internals.hookLastCatch && (() => undefined)
  }
  return { ...edition, Internals }
})

it("R83: If heirs cannot be found, a lock under a timeout is held and released, and its loss fails the scope", async () => {
  const { a, b, events, note, play, queueNext, start, world } = await makeStage()
  const timed = Effect.andThen(Effect.timeout(a.lock("k"), 1_000), Effect.delay(note("goes on"), 300))
  await start(timed)
  await play(b.forceRelease("k"), 1_000)
  assert.deepStrictEqual(events.splice(0), ["goes on", "scope fails with Revoked"])
  await start(timed)
  await queueNext()
  await world.elapse(1_000)
  assert.strictEqual(events[0], "goes on")
  assert.sameMembers(events.slice(1), ["scope succeeds", "next starts"])
  assert.lengthOf(world.logged("not fully supported", "under `Effect.timeout`"), 1)
  assert.lengthOf(world.logged("not fully supported", "can hang that stream"), Edition.Internals.hookLastCatch ? 1 : 0)
})
