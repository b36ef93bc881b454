/** The workload for `push`: one caller produces the outcome outside the flight, and the callbacks receive it. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type * as Dlock from "../../../src/Dlock.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { FlightProfile } from "./profile.js"
import { keepOf, limitOf } from "./profile.js"

type Said = { readonly run: string }

export const pushId = "p0"

/** Calls `push` and waits until this caller's part has ended. The callback can run later. */
export const push = (
  world: World,
  process: Process,
  service: Pick<Dlock.Service, "push">,
  profile: FlightProfile,
  slackMillis: () => number
): Effect.Effect<void> => {
  const { random } = world
  const judge = world.flights
  const ttl = random.pick(profile.ttls)
  const keep = keepOf(world, profile)
  const asker = judge.onAsk(process, pushId, {
    keepMillis: keep,
    acceptsFailure: false,
    runsAlone: false,
    isPush: true,
    hasAccept: false
  })
  const { limit, maxRunMillis } = limitOf(world, profile)

  const told = (exit: Exit.Exit<Said, unknown>) =>
    Effect.sync(() => {
      judge.onSettled(asker)
      if (Exit.isSuccess(exit)) return judge.onTold(asker, exit.value.run, keep > 0 ? slackMillis() : 0)
      const error: any = Option.getOrUndefined(Cause.findErrorOption(exit.cause))
      world.count(`pushes told ${error?._tag} ${error?.reason}`)
      if (error?.reason === "Cancelled") return judge.cancels.onToldCancelled(asker)
      if (error?.reason === "Interrupted") return judge.limits.onToldInterrupted(asker)
      const isFine = error?._tag === "BackendError" ||
        (error?._tag === "FanoutError" && ["Abandoned", "Refused"].includes(error.reason))
      if (!isFine) world.violate("no defect", `${process.name}: ${String(exit.cause)}`)
    })
  const wait = Effect.suspend(() => Effect.sleep(Duration.millis(random.between(0, 1.5 * ttl))))
  const options = { ttl, keep, ...limit }
  const lead = Effect.flatMap(service.push<Said, never, never>(pushId, told, options), ({ complete }) => {
    const work = judge.limits.onBegin(process, pushId, { maxRunMillis })
    const onPushed = judge.onPush(work, keep)
    const worked = Effect.map(wait, () => judge.limits.onEnd(work))
    world.count("pushes led")
    // Its scope closes without an outcome.
    if (random.chance(0.2)) return worked
    return Effect.flatMap(worked, () => {
      const run = onPushed()
      return complete(Exit.succeed({ run: `run ${run.name}` }))
    })
  })
  return Effect.scoped(lead).pipe(
    Effect.catch(({ _tag, reason }) =>
      Effect.sync(() => {
        world.count(`pushes that listen, or not: ${_tag} ${reason}`)
        // Nothing was registered.
        if (_tag === "BackendError") judge.onSettled(asker)
        else if (reason !== "Held") world.violate("a push leads, listens or fails", `${process.name}: ${reason}`)
      })
    ),
    Effect.asVoid
  )
}
