/** Jobs with a synchronous step that takes longer than their lease (R77, longer leases). */
import * as Effect from "effect/Effect"
import type { Process } from "../process.js"
import type { World } from "../world.js"

/** Adds such a step to the work of a job. It is the same in every run, so only a longer lease lets the job end. */
export const withBlock = (
  world: World,
  { host }: Process,
  ttl: number,
  work: Effect.Effect<void>
): Effect.Effect<void> => {
  const place = world.random.pick(["start", "middle", "end"])
  const leases = world.random.pick([1.2, 1.8, 2.5, 4.5])
  const block = Effect.uninterruptible(Effect.callback<void>((resume) => {
    world.count(`blocks at the ${place} of a job`)
    if (leases > 2) world.count("blocks of more than twice the lease")
    host.block(leases * ttl, () => resume(Effect.void))
  }))
  const steps = [...place === "start" ? [] : [work], block, ...place === "end" ? [] : [work]]
  return Effect.all(steps, { discard: true })
}
