/** The simulated job. Each run behaves at random until the faults end, and succeeds from then on, unless its host is sick. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { BackendError } from "../../../src/DlockError.js"
import type { Job } from "../../../src/internal/cron/attempt.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { CronJudge } from "./judge.js"
import type { Profile } from "./profile.js"

/** What the job's own call of the library fails with. */
const outage = new BackendError({ operation: "fanout", reason: "Timeout", outcome: "Unknown", cause: "simulated" })

const workOf = (
  world: World,
  { failsLate, options, period }: Profile,
  isSick: boolean
): Effect.Effect<void, string | BackendError> => {
  const { random } = world
  if (isSick) return Effect.delay(Effect.fail("sick"), random.between(0, 200))
  if (world.isClosing) return Effect.sleep(10)
  if (failsLate && random.chance(0.6)) return Effect.fail("failed")
  const busy = Effect.sleep(random.between(0, random.pick([20, 1_500, 1.5 * period])))
  const untilHealed: Effect.Effect<void> = Effect.suspend(() =>
    world.isClosing ? Effect.void : Effect.andThen(Effect.sleep(1_000), untilHealed)
  )
  const roll = random.next()
  if (roll < 0.6) return busy
  if (roll < 0.7) return Effect.andThen(busy, Effect.fail(outage))
  if (roll < 0.8) return Effect.andThen(busy, Effect.fail("failed"))
  // A host tolerates a defect with this message.
  if (roll < 0.88) return Effect.andThen(busy, Effect.die(new Error(`run ${world.nextNumber()}`)))
  world.count("runs that hang")
  // Without a limit, a hung job may stop its schedule.
  return options.maxRun === Infinity ? untilHealed : Effect.sleep("1 day")
}

/**
 * After the faults, a run fits into `maxRun`, or a healthy host would rightly stand back like a sick one. It also ends
 * before the next tick, or a sick host would rightly not wait (R81, standing back).
 */
const cleanUpMax = ({ isClosing }: World, { options: { maxRun }, period }: Profile): number =>
  isClosing ? Math.min(2_000, maxRun / 2, period / 2) : 2_000

export const jobOf =
  (world: World, profile: Profile, judge: CronJudge, process: Process, isSick: () => boolean): Job<never> =>
  (context, { bound: { env: { engine }, lease } }, restore) =>
    Effect.gen(function*() {
      const { random } = world
      const run = judge.onStart(process, context, lease)
      const noteLoss = () => {
        const lost = engine.lossOf(lease)
        if (lost !== undefined) judge.onEvent(run, lost.reason === "Revoked" ? "revoked" : "lost")
      }
      const unwatch = engine.watch(lease, noteLoss)
      const cleanUp = random.chance(0.2) ? Effect.sleep(random.between(0, cleanUpMax(world, profile))) : Effect.void
      const work = workOf(world, profile, isSick())
      const ignoresInterruption = random.chance(0.25)
      const exit = yield* Effect.exit(ignoresInterruption ? work : restore(work))
      // The engine's own watcher comes first, and can end the job on its stack.
      noteLoss()
      unwatch()
      const report = Effect.sync(() => judge.onExit(run, exit))
      // A failure counts immediately. A success counts when the scope has closed, because `maxRun` covers finalizers too.
      yield* Exit.isSuccess(exit) ? Effect.addFinalizer(() => report) : report
      yield* Effect.addFinalizer(() => cleanUp)
      return yield* exit
    })
