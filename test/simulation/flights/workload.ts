/** The workload for `fanout`: random calls on a few ids until the world closes. */
import type * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import type * as Dlock from "../../../src/Dlock.js"
import type { View } from "../../../src/internal/api/fanout/view.js"
import type { Flight } from "../../../src/internal/flight/flight.js"
import type { Flights } from "../../../src/internal/flight/flightEngine.js"
import type { Member, World } from "../world.js"
import { withBlock } from "./blocks.js"
import type { Asker, Run } from "./judge.js"
import type { Limits, Refresh } from "./limitJudge.js"
import type { FlightProfile } from "./profile.js"
import { keepOf, limitOf } from "./profile.js"
import { push, pushId } from "./pushes.js"
import type { Produce, Said, Viewer } from "./streams.js"
import { listOf, saidOf, view } from "./streams.js"

/** How late a caller can receive its result. Allows for late timers and the work queued behind them. */
const slackMillis = 400
/** Like `Effect.never`, but without a real timer. */
const endless = Effect.callback<never>(() => {})

export class FlightCaller {
  /** The last result that a caller of this process got, by id. */
  private readonly last = new Map<string, string>()

  constructor(
    readonly world: World,
    readonly member: Member,
    readonly flights: Flights,
    readonly service: Pick<Dlock.Service, "fanout" | "push" | "forget" | "cancel"> & { readonly view: View },
    readonly profile: FlightProfile,
    readonly commandTimeoutMillis: number
  ) {}

  readonly program: Effect.Effect<void> = Effect.suspend(() => {
    if (this.world.isClosing || this.flights.closed) return Effect.void
    return this.sleep(this.profile.idleMillis * this.world.scale).pipe(
      Effect.andThen(Effect.suspend(() => this.once)),
      Effect.andThen(this.program)
    )
  })

  sleep(millisMax: number): Effect.Effect<void> {
    return Effect.suspend(() => Effect.sleep(Duration.millis(this.world.random.between(0, millisMax))))
  }

  get once(): Effect.Effect<void> {
    const { profile, member: { process }, world } = this
    const { random } = world
    const anyId = () => random.chance(0.2) ? pushId : `f${random.index(profile.ids)}`
    if (random.chance(profile.forgets)) return this.forget(anyId())
    if (this.does(profile.cancels)) {
      return Effect.catch(
        Effect.asVoid(this.service.cancel(anyId())),
        () => Effect.sync(() => world.count("cancels that failed"))
      )
    }
    if (random.chance(0.15)) return push(world, process, this.service, profile, this.ageSlackMillis)
    return Effect.asVoid(Effect.exit(this.call(random.index(profile.ids))))
  }

  private readonly ageSlackMillis = (): number =>
    this.commandTimeoutMillis + slackMillis + this.member.process.pausedMillis

  /** Calls `fanout` for the id of that number. `outer` is the run that makes the call, if it is nested. */
  private call(number: number, outer?: Run): Effect.Effect<unknown, unknown> {
    const { profile, member: { process }, world } = this
    const { random } = world
    const id = `f${number}`
    const ttl = random.pick(profile.ttls)
    const { acceptsFailure, declines, hasAccept, keep, linger, stale } = this.cacheOptions()
    const { limit, maxRunMillis } = limitOf(world, profile)
    const timeout = profile.endless || random.chance(0.4) ? world.duration(1, random.pick([100, 4_000])) : Infinity
    const runsAlone = profile.runsAlone && random.chance(0.7)
    const keepMillis = acceptsFailure ? Infinity : keep + stale
    // Other worlds draw no number here, so that their seeds keep their traces.
    const localErrors = profile.localErrors > 0 && random.chance(profile.localErrors)
    const asking = { keepMillis, acceptsFailure, runsAlone, isPush: false, hasAccept, localErrors }
    const asker = world.flights.onAsk(process, id, asking)
    const pausedBefore = process.pausedMillis
    world.count("fanouts")
    world.log(
      process.name,
      () => `asks for ${id}, ${JSON.stringify({ keep, stale, linger, acceptsFailure, runsAlone, maxRunMillis })}`
    )
    if (localErrors) world.log(process.name, () => "takes local errors")
    let refresh: Refresh | undefined
    const onResult = (isReturned: boolean): void => {
      if (stale === 0) return
      refresh = {
        claimedAt: refresh?.claimedAt ?? process.now(),
        millis: Math.max(stale, linger),
        isCertain: isReturned
      }
    }
    const cachedMillis = (isFailure: boolean) => declines ? 0 : isFailure ? acceptsFailure ? keep : 0 : keep + stale
    const jobOf = this.job(asker, number, ttl, keep > 0, cachedMillis, () => ({ maxRunMillis, refresh }))
    const fanout = (produce: Produce | undefined, options: object, viewer?: Viewer) => {
      const job = jobOf(produce)
      asker.job = job
      return viewer ? this.service.view(id, job, options, viewer) : this.service.fanout(id, job, options)
    }
    const options = {
      ...{ ttl, stale, linger, onBackendError: runsAlone ? "run" : "fail" },
      ...limit,
      ...localErrors && { localErrors },
      ...hasAccept && { accept: this.accept(asker, () => onResult(false)) },
      keep: acceptsFailure ? () => declines ? undefined : keep : keep
    }
    const asked = this.does(profile.views)
      ? view(world, asker, options, fanout)
      : fanout(profile.views > 0 ? listOf(world) : undefined, options)
    const timely = timeout === Infinity
      ? Effect.asSome(asked)
      // On Effect 3, a timeout alone cannot end a call inside an uninterruptible job.
      : Effect.timeoutOption(Effect.interruptible(asked), Duration.millis(timeout))
    return Effect.onExit(timely, (exit) =>
      Effect.sync(() => {
        world.flights.onSettled(asker)
        const took = world.now - asker.arrivedAt - (process.pausedMillis - pausedBefore)
        if (took > timeout * 1.02 + slackMillis) {
          world.violate("every call settles in time", `${process.name}: fanout took ${took} of ${timeout}`)
        }
        if (outer !== undefined && Exit.isFailure(exit)) {
          if (this.flights.closed) world.count("nested calls that end as their layer closes")
          if (Cause.hasInterrupts(exit.cause)) return
          outer.stemsFromClosing = this.flights.closed && Predicate.isTagged(Cause.squash(exit.cause), "BackendError")
        }
        const told = this.toldOf(exit, asker)
        if (told === undefined) return
        onResult(true)
        this.last.set(id, told)
        world.flights.onTold(asker, told, this.ageSlackMillis(), Exit.isFailure(exit) && Cause.squash(exit.cause))
      }))
  }

  private cacheOptions() {
    const { profile, world: { random } } = this
    const keep = keepOf(this.world, profile)
    const acceptsFailure = keep > 0 && random.chance(0.3)
    return {
      keep,
      acceptsFailure,
      declines: acceptsFailure && random.chance(0.4),
      hasAccept: keep > 0 && random.chance(profile.accepts),
      stale: keep > 0 && random.chance(profile.stales) ? this.world.duration(50, 2_000) : 0,
      linger: random.chance(0.2) ? this.world.duration(50, 2_000) : 0
    }
  }

  /** Rejects the last result, like a token that an API has refused, or else every result. */
  private accept(asker: Asker, onAsked: () => void): (result: unknown) => boolean {
    const { flights, random } = this.world
    const [rejected, rejectsAll] = [this.last.get(asker.id), random.chance(this.profile.rejectsAll)]
    return (result) => {
      const { run } = saidOf(result)
      const isAccepted = !rejectsAll && run !== rejected
      onAsked()
      flights.onVerdict(asker, run, isAccepted)
      return isAccepted
    }
  }

  private forget(id: string): Effect.Effect<void> {
    const { member: { process }, service: { forget }, world } = this
    const call = world.flights.forgets.onCalled(process, id)
    return Effect.match(forget(id), {
      onFailure: (error) => world.flights.forgets.onFailed(call, error),
      onSuccess: () => world.flights.forgets.onReturned(call)
    })
  }

  /** The text that names the run, if a job produced the result. */
  private toldOf(exit: Exit.Exit<Option.Option<unknown>, unknown>, asker: Asker): string | undefined {
    const { member: { process }, world } = this
    if (Exit.isSuccess(exit)) return Option.getOrUndefined(Option.map(exit.value, saidOf))?.run
    const error: any = Cause.squash(exit.cause)
    const text = String(error?.run ?? error?.message)
    if (/run \d+/.test(text)) return text
    world.log(process.name, () => `is told ${error?._tag} ${error?.reason}`)
    world.count(`${error?._tag} of fanouts`)
    if (error?.reason === "Cancelled") return void world.flights.cancels.onToldCancelled(asker)
    const isInterrupted = error?._tag === "FanoutError" && error.reason === "Interrupted"
    if (isInterrupted) world.flights.limits.onToldInterrupted(asker)
    const isUnencoded = error?._tag === "FanoutError" && error.reason === "Encode"
    if (isUnencoded) world.flights.privates.onToldUnencoded(asker, world.flights.runs)
    const isFine = isInterrupted || isUnencoded ||
      (error?._tag === "BackendError" && (!asker.runsAlone || this.flights.closed)) ||
      (error?._tag === "FanoutError" && ["Refused", "Restarted"].includes(error.reason))
    if (!isFine) world.violate("no defect", `${process.name}: ${String(exit.cause)}`)
    return undefined
  }

  private job(
    asker: Asker,
    number: number,
    ttl: number,
    hasKeep: boolean,
    cachedMillis: (isFailure: boolean) => number,
    limits: () => Limits
  ): (produce: Produce | undefined) => Effect.Effect<unknown, unknown> {
    const { profile, world } = this
    const { random } = world
    const { id, localErrors } = asker
    const length = random.pick(["instant", "short", "short", "long", profile.endless ? "endless" : "short"])
    const often = profile.localErrors > 0 ? "failure" : "success"
    const way = random.pick(["success", "success", often, often, "failure", "defect"])
    const pad = "x".repeat(random.pick(profile.sizes))
    const sleep = length === "instant"
      ? Effect.void
      : length === "short"
      ? this.sleep(250 * world.scale)
      : length === "long"
      ? Effect.sleep(Duration.millis(ttl * random.between(0.8, 1.5)))
      : endless
    const wait = this.does(profile.blocks) ? withBlock(world, this.member.process, ttl, sleep) : sleep
    // A job calls only lower ids, so there is no cycle. Most call the same one.
    const inner = number > 0 && this.does(profile.nests) ? random.pick([0, 0, 0, number - 1]) : undefined
    const hasFallback = inner !== undefined && random.chance(0.5)
    const isUninterruptible = length !== "endless" && random.chance(0.15)
    const isSlow = random.chance(profile.slow)
    const stoppable = <A, E>(work: Effect.Effect<A, E>): Effect.Effect<A, E> =>
      isUninterruptible
        ? Effect.uninterruptible(work)
        : isSlow
        ? Effect.onInterrupt(work, () => this.sleep(ttl * random.pick([0.5, 2])))
        : work
    return (produce) =>
      Effect.withFiber((fiber) => {
        // A refresh can hang in any world, because it has a limit of its own.
        const hangs = limits().refresh?.isCertain === true && random.chance(0.3)
        const privateFlight = localErrors ? this.privateFlightOf(fiber) : undefined
        const isAlone = privateFlight !== undefined || this.flights.open.get(id)?.state._tag === "Alone"
        const run = world.flights.onBegin(this.member.process, id, isAlone, limits(), privateFlight)
        run.hasKeep = hasKeep
        world.flights.cancels.onBegin(asker, run)
        const said = { run: `run ${run.name}`, pad }
        const endBy = (way: string): Effect.Effect<Said, Said> => {
          run.isFailure = way === "failure" || way === "defect"
          const staysHere = run.isPrivate || (localErrors && run.isFailure)
          run.cachedMillis = way === "defect" || staysHere ? 0 : cachedMillis(run.isFailure)
          const name = { run: said.run }
          run.isUnencodable = localErrors === true && way === "failure" && random.chance(0.5)
          if (way !== "failure") {
            return way === "defect"
              ? Effect.die(new Error(name.run))
              : Effect.succeed(said)
          }
          const error = run.error = run.isUnencodable ? { ...name, handle: new WeakMap() } : name
          return Effect.fail(error)
        }
        const own = () => {
          // The judges need to know from the start how the run will end.
          const end = endBy(way)
          if (hangs || produce === undefined) return Effect.andThen(hangs ? endless : stoppable(wait), end)
          return Effect.flatMap(stoppable(produce(run, wait, said)), (result) => Effect.as(end, result))
        }
        const work = hangs || inner === undefined
          ? own()
          : stoppable(Effect.matchCauseEffect(Effect.suspend(() => this.call(inner, run)), {
            onSuccess: () => endBy(way),
            // Without a fallback the job fails too, but with an error that names its own run.
            onFailure: () => {
              world.count(`failed nested calls ${hasFallback ? "with" : "without"} a fallback`)
              return endBy(hasFallback ? "success" : "failure")
            }
          }))
        return Effect.ensuring(work, Effect.sync(() => this.onEnd(run)))
      })
  }

  /** Worlds without such jobs draw no number, and keep their traces. */
  private does(probability: number): boolean {
    return probability > 0 && this.world.random.chance(probability)
  }

  /** The flight of the job in this fiber, if it is a private run. This does not trust the key, which is under test. */
  private privateFlightOf(fiber: Edition.AnyFiber): Flight | undefined {
    return [...this.flights.live].find(({ job, leader, state }) =>
      job?.fiber === fiber && state._tag === "Alone" && leader?.privateRun !== undefined
    )
  }

  private onEnd(run: Run): void {
    const { profile, member: { process, redis }, world } = this
    world.flights.onEnd(run)
    // The faults of the nemesis rarely hit this moment.
    if (run.cachedMillis === 0 || world.isCalm || world.isClosing || !world.random.chance(profile.lateFinishes)) return
    world.log(process.name, () => "is not heard")
    redis.toServer.heldUntil = world.now + world.duration(50, 1_000)
  }
}
