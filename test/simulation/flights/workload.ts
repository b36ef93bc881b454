/** The workload for `fanout`: random calls on one or two ids until the world closes. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type * as Dlock from "../../../src/Dlock.js"
import type { Flights } from "../../../src/internal/flight/flightEngine.js"
import type { FlightStore } from "../../../src/internal/port/flightStore.js"
import { isAtLeast } from "../library.js"
import type { Random } from "../random.js"
import type { Member, World } from "../world.js"
import { push, pushId } from "./pushes.js"

/** The parameters that vary by seed. */
export interface FlightHabits {
  readonly ids: number
  readonly ttls: ReadonlyArray<number>
  /** The longest pause between two calls. */
  readonly idleMillis: number
  /** Some jobs never end, so every caller sets a timeout. */
  readonly endless: boolean
  /** The probability that a job is slow to stop when it is interrupted. */
  readonly slow: number
  /** Callers cache outcomes, with all options that their version has. */
  readonly keeps: boolean
  /** The probability that a caller calls `forget` instead of `fanout`. */
  readonly forgets: number
  /** Jobs also run when the server is unavailable. */
  readonly runsAlone: boolean
}

export const habitsOf = (random: Random): FlightHabits => ({
  ids: random.pick([1, 1, 2]),
  ttls: random.pick([[300], [300, 900], [900, 3_000], [3_000]]),
  idleMillis: random.pick([5, 200, 1_000]),
  endless: random.chance(0.4),
  slow: random.pick([0, 0.2, 0.6]),
  keeps: random.chance(0.6),
  forgets: random.pick([0, 0.1, 0.3]),
  runsAlone: random.chance(0.4)
})

/** How late a caller can receive its result. Allows for late timers and the work queued behind them. */
const slackMillis = 400
/** Like `Effect.never`, but without a real timer. */
const endless = Effect.callback<never>(() => {})
/** Too large to be sent in a notification, so followers must fetch it. */
const large = "x".repeat(66_000)

type Said = { readonly run: string; readonly pad?: string }

export class FlightCaller {
  constructor(
    readonly world: World,
    readonly member: Member,
    readonly flights: Flights,
    readonly service: Pick<Dlock.Service, "fanout" | "push"> & Partial<Pick<FlightStore, "forget">>,
    readonly habits: FlightHabits,
    readonly commandTimeoutMillis: number
  ) {}

  readonly program: Effect.Effect<void> = Effect.suspend(() => {
    if (this.world.isClosing || this.flights.closed) return Effect.void
    return this.sleep(this.habits.idleMillis).pipe(
      Effect.andThen(Effect.suspend(() => this.once)),
      Effect.andThen(this.program)
    )
  })

  sleep(millisMax: number): Effect.Effect<void> {
    return Effect.suspend(() => Effect.sleep(Duration.millis(this.world.random.between(0, millisMax))))
  }

  get once(): Effect.Effect<void> {
    const { habits, member: { process }, world } = this
    const { random } = world
    const ageSlackMillis = () => this.commandTimeoutMillis + slackMillis + process.pausedMillis
    if (random.chance(habits.forgets)) return this.forget(random.chance(0.2) ? pushId : `f${random.index(habits.ids)}`)
    if (random.chance(0.15)) return push(world, process, this.service, habits, ageSlackMillis)
    const id = `f${random.index(habits.ids)}`
    const ttl = random.pick(habits.ttls)
    const { acceptsFailure, keep, linger, stale } = this.cacheOptions()
    const timeout = habits.endless || random.chance(0.4) ? random.between(1, random.pick([100, 4_000])) : Infinity
    const runsAlone = habits.runsAlone && random.chance(0.7)
    const keepMillis = acceptsFailure ? Infinity : keep + stale
    const asker = world.flights.onAsk(process, id, { keepMillis, acceptsFailure, runsAlone, isPush: false })
    const pausedBefore = process.pausedMillis
    world.count("fanouts")
    world.log(
      process.name,
      () => `asks for ${id}, ${JSON.stringify({ keep, stale, linger, acceptsFailure, runsAlone })}`
    )
    const job = this.job(id, ttl, (isFailure) => isFailure ? acceptsFailure ? keep : 0 : keep + stale)
    const asked = this.service.fanout(id, job, {
      ...{ ttl, stale, linger, onBackendError: runsAlone ? "run" : "fail" },
      keep: acceptsFailure ? () => keep : keep
    })
    const timely = timeout === Infinity ? Effect.asSome(asked) : Effect.timeoutOption(asked, Duration.millis(timeout))
    return Effect.flatMap(Effect.exit(timely), (exit) =>
      Effect.sync(() => {
        world.flights.onSettled(asker)
        const took = world.now - asker.arrivedAt - (process.pausedMillis - pausedBefore)
        if (took > timeout * 1.02 + slackMillis) {
          world.violate("every call settles in time", `${process.name}: fanout took ${took} of ${timeout}`)
        }
        const told = this.toldOf(exit, runsAlone)
        if (told !== undefined) world.flights.onTold(asker, told, ageSlackMillis())
      }))
  }

  /** Releases before 4.2 have only a `keep` that is a duration. */
  private cacheOptions() {
    const { habits, member: { process }, world: { random } } = this
    const hasOptions = isAtLeast(process.library, "4.2.0")
    const keep = habits.keeps && random.chance(0.7) ? random.between(50, 1_000) : 0
    return {
      keep,
      acceptsFailure: hasOptions && keep > 0 && random.chance(0.3),
      stale: hasOptions && keep > 0 && random.chance(0.5) ? random.between(50, 2_000) : 0,
      linger: hasOptions && random.chance(0.2) ? random.between(50, 2_000) : 0
    }
  }

  private forget(id: string): Effect.Effect<void> {
    const { member: { process }, service: { forget }, world } = this
    // Version 4.0 has none.
    if (forget === undefined) return Effect.void
    const calledAt = world.now
    world.log(process.name, () => `forgets ${id}`)
    return Effect.match(forget(id), {
      onFailure: () => world.count("forgets that failed"),
      onSuccess: () => world.flights.forgets.onReturned(process, id, calledAt)
    })
  }

  /** The text that names the run, if a job produced the result. */
  private toldOf(exit: Exit.Exit<Option.Option<Said>, unknown>, runsAlone: boolean): string | undefined {
    const { member: { process }, world } = this
    if (Exit.isSuccess(exit)) return Option.getOrUndefined(exit.value)?.run
    const error: any = Cause.squash(exit.cause)
    const text = String(error?.run ?? error?.message)
    if (/run \d+/.test(text)) return text
    world.log(process.name, () => `is told ${error?._tag} ${error?.reason}`)
    world.count(`${error?._tag} of fanouts`)
    const isFine = (error?._tag === "BackendError" && (!runsAlone || this.flights.closed)) ||
      (error?._tag === "FanoutError" && error.reason === "Refused")
    if (!isFine) world.violate("no defect", `${process.name}: ${String(exit.cause)}`)
    return undefined
  }

  private job(id: string, ttl: number, cachedMillis: (isFailure: boolean) => number): Effect.Effect<Said, Said> {
    const { habits, world } = this
    const { random } = world
    const length = random.pick(["instant", "short", "short", "long", habits.endless ? "endless" : "short"])
    const way = random.pick(["success", "success", "success", "large", "failure", "defect"])
    const wait = length === "instant"
      ? Effect.void
      : length === "short"
      ? this.sleep(250)
      : length === "long"
      ? Effect.sleep(Duration.millis(ttl * random.between(0.8, 1.5)))
      : endless
    const isUninterruptible = length !== "endless" && random.chance(0.15)
    const isSlow = random.chance(habits.slow)
    const slowly = isSlow ? Effect.onInterrupt(wait, () => this.sleep(ttl * random.pick([0.5, 2]))) : wait
    return Effect.suspend(() => {
      const run = world.flights.onBegin(this.member.process, id, this.flights.open.get(id)?.state._tag === "Alone")
      run.isFailure = way === "failure" || way === "defect"
      run.cachedMillis = way === "defect" ? 0 : cachedMillis(run.isFailure)
      const name = { run: `run ${run.name}` }
      const end = way === "failure"
        ? Effect.fail(name)
        : way === "defect"
        ? Effect.die(new Error(name.run))
        : Effect.succeed(way === "large" ? { ...name, pad: large } : name)
      const work = Effect.andThen(isUninterruptible ? Effect.uninterruptible(wait) : slowly, end)
      return Effect.ensuring(work, Effect.sync(() => world.flights.onEnd(run)))
    })
  }
}
