/** `maxHold` asks a job to stop, and gives it time for that before the key passes on. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Form } from "../lock/exclusiveForms.js"
import { ttl } from "./search.js"
import { makeStage } from "./stage.js"

const maxHold = 1_900

const forms: Record<string, Form> = {
  "`withLock`": (dlock, job, options) => dlock.withLock(job, "k", options),
  "a scoped lock": (dlock, job, options) => Effect.scoped(Effect.andThen(dlock.lock("k", options), job))
}

describe.each(Object.entries(forms))("`maxHold` of %s", (_, form) => {
  it("R85: The lease is renewed while the job cleans up, and the key passes on when it has ended", async () => {
    const { a, events, note, noteEnd, play, queueNext, world } = await makeStage()
    const job = Effect.onInterrupt(Effect.never, () => note("asked"))
    // The cleanup outlasts the last renewal before `maxHold`.
    const cleanupMillis = ttl - 100
    const slowJob = Effect.onInterrupt(job, () => Effect.delay(note("job stops"), cleanupMillis))
    await play(noteEnd("call", form(a, slowJob, { maxHold })), 90)
    await queueNext()
    await world.elapse(maxHold - 110)
    assert.isEmpty(events)
    await world.elapse(cleanupMillis)
    assert.deepStrictEqual(events, ["asked"])
    await world.elapse(50)
    assert.deepStrictEqual(events.slice(0, 2), ["asked", "job stops"])
    assert.sameMembers(events.slice(2), ["call fails with MaxHold", "next starts"])
  })

  it.each([[ttl, ttl], [60_000, 10_000]])(
    "R85: With a ttl of %d ms, a job that does not stop keeps its key for %d ms more",
    async (ttl, graceMillis) => {
      const { a, events, play, queueNext, world } = await makeStage()
      await play(form(a, Effect.uninterruptible(Effect.never), { maxHold, ttl }), 90)
      await queueNext()
      await world.elapse(maxHold + graceMillis - 110)
      assert.isEmpty(events)
      await world.elapse(50)
      assert.deepStrictEqual(events, ["next starts"])
    }
  )
})
