/**
 * Simulates processes that share one cron job, on a server or a quorum with faults, while an operator deploys,
 * releases its lock, pauses it and reruns it. Then the faults end, and a tick must succeed. In some worlds, a sick host
 * then joins. At the end the fleet scales to zero, and returns with an edited schedule. The seed determines the run.
 */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { revoke } from "../../../src/internal/api/operations.js"
import type { Admit } from "../../../src/internal/cron/admission.js"
import { define } from "../../../src/internal/cron/definition.js"
import { pause, resume } from "../../../src/internal/cron/pause.js"
import type { Rerun } from "../../../src/internal/cron/rerun.js"
import { startSchedule } from "../../../src/internal/cron/scheduler.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import { admitAfter } from "../../support/admitAfter.js"
import { Host } from "../host.js"
import { envOf } from "../library.js"
import { kill } from "../nemesis.js"
import { Process } from "../process.js"
import type { Outcome } from "../simulation.js"
import { World } from "../world.js"
import { jobOf } from "./job.js"
import { CronJudge } from "./judge.js"
import { hasPauses } from "./pauses.js"
import type { Profile } from "./profile.js"
import { key, profileOf, withLateFailures } from "./profile.js"
import type { Fleet, Topology } from "./topologies.js"
import { lossyFaults, quorum, singleServer } from "./topologies.js"

const faultsMillis = 30_000
/** Allows for the last fault, the longest run, the lease of a dead holder and the wait for a tick. */
const closingMillis = 50_000
/** Allows for the last fault and a slow finalizer. */
const storingMillis = 7_000
const sickTicks = 30
const processesMax = 4
const stepsMax = 300_000

class Simulation implements Fleet {
  steps = 0
  private readonly profile: Profile
  private readonly topology: Topology
  private readonly judge: CronJudge
  private readonly programs = new Map<Process, Fiber.Fiber<void>>()
  /** Of the processes that were not told to shut down. */
  private readonly stores = new Map<Process, Stores>()
  private readonly reruns = new Map<Process, Rerun>()
  /** Its job always fails, and it is the nearest to the store. */
  private sickHost: Process | undefined
  /** Whether the job fails in every process. */
  private isDatabaseDown = false

  constructor(private readonly world: World) {
    world.latencyMillisMax = world.random.pick([1, 5, 30])
    world.hasReplicas = world.seed % 8 === 1
    const profile = profileOf(world.random)
    this.profile = world.seed % 7 === 1 ? withLateFailures(profile) : profile
    // The others have `graceAfterRestart: 0`.
    world.hasDefaultGrace = world.seed % 5 !== 0
    if (world.hasDefaultGrace) world.graceMillis = this.profile.options.ttl + this.profile.options.lockDelay
    world.isVolatile = world.seed % 3 === 0
    this.topology = (world.seed % 4 === 3 ? quorum : singleServer)(world, this)
    this.judge = new CronJudge(world, this.profile, this.topology)
    world.log("", () => JSON.stringify(this.profile))
  }

  private get serving(): ReadonlyArray<readonly [Process, Stores]> {
    return [...this.stores].filter(([{ state }]) => state !== "dead")
  }

  private start(shift = 0): Process {
    const { judge, profile, programs, reruns, stores, topology, world, world: { random } } = this
    const [rate, startMillis] = [random.between(0.995, 1.005), random.between(1, 1e6)]
    const process = new Process(new Host(world, `P${programs.size + 1}`, rate, startMillis))
    world.log(process.name, () => "starts")
    const watch = (store: Stores) => {
      stores.set(process, store)
      return this.delayingFailures(judge.watch(process, this.racingPauses(this.delayed(store, process))))
    }
    const aim = Effect.sync(() => this.aimAt(process))
    const admit = this.admitIn(process)
    const isSick = () => this.isDatabaseDown || process === this.sickHost
    const program = Effect.gen(function*() {
      const engine = yield* topology.connect(process, watch)
      const definition = define(key, `${shift / 1_000}-59/${profile.period / 1_000} * * * * *`, profile.options)
      const job = jobOf(world, profile, judge, process, isSick)
      const rerun = yield* startSchedule(envOf(engine), definition, (...input) => Effect.andThen(aim, job(...input)), {
        admit,
        standsBack: true
      })
      reruns.set(process, rerun)
      // `Effect.never` would set a real timer.
      yield* Effect.sleep("1 day")
    })
    const logged = TestEdition.loggedTo(({ message }) => judge.onLog(process, String([message].flat()[0])))
    programs.set(process, process.run(logged(Effect.scoped(program))))
    return process
  }

  readonly startSoon = (): void => {
    const { world, world: { random } } = this
    world.after(random.between(1, random.pick([500, 500, 8_000])), () => {
      if (!world.isClosing && this.serving.length < processesMax) this.start()
    })
  }

  readonly kill = ({ host }: Process): void => {
    kill(this.world, host)
    this.startSoon()
  }

  readonly shutDown = (process: Process): void => {
    const program = this.programs.get(process)
    if (program === undefined || !this.stores.delete(process)) return
    process.arrive(() => {
      this.world.log(process.name, () => "shuts down")
      this.judge.onShutdown(process)
      process.run(Fiber.interrupt(program))
    })
    this.startSoon()
  }

  /** A random stall would seldom begin between the holder's read of the record and its write. */
  private delayed(store: Stores, process: Process): Stores {
    const { profile, world } = this
    const delay = Effect.suspend(() => {
      if (this.sickHost !== undefined) return process === this.sickHost ? Effect.void : Effect.sleep(20)
      return !world.isClosing && world.random.chance(profile.delayRate) ? Effect.sleep(world.lateMillis()) : Effect.void
    })
    return {
      ...store,
      advance: (key, offer) => delay.pipe(Effect.flatMap(() => store.advance(key, offer)), Effect.tap(() => delay))
    }
  }

  /** Random faults would seldom keep a failure from the store until its lock is gone and its tick has restarted. */
  private delayingFailures(store: Stores): Stores {
    const { world, world: { random } } = this
    if (!this.profile.failsLate) return store
    // A new process reads the record at once, while the others only poll.
    const loseLock = Effect.map(Effect.ignore(revoke(store, key, "lock", false, undefined)), this.startSoon)
    const advance: Stores["advance"] = (key, offer) =>
      Effect.suspend(() => {
        const send = Effect.suspend(() => store.advance(key, offer))
        if (offer?.record.state !== "Failed" || offer.record.isReopened || world.isClosing) return send
        return Effect.andThen(loseLock, Effect.delay(send, random.between(1_000, 5_000)))
      })
    return { ...store, advance }
  }

  /** A random pause would seldom be stored just before or just after a start. */
  private racingPauses(store: Stores): Stores {
    const { world, world: { random } } = this
    if (!hasPauses(world.seed)) return store
    const advance: Stores["advance"] = (key, offer) =>
      Effect.suspend(() => {
        const send = Effect.suspend(() => store.advance(key, offer))
        if (offer?.record.state !== "Running" || world.isClosing || !random.chance(0.3)) return send
        this.pauseAfter(0)
        const slowly = () => Effect.sleep(random.between(0, 6 * world.latencyMillisMax))
        return Effect.tap(Effect.andThen(slowly(), send), slowly)
      })
    return { ...store, advance }
  }

  /** Any process pauses the job. Each pause is short enough to end while the world heals. */
  private pauseAfter(millis: number): void {
    const { judge, world, world: { random } } = this
    const callAfter = (millis: number, call: (store: Stores) => Parameters<typeof judge.pauses.watch>[0]) =>
      world.after(millis, () => {
        if (world.isClosing || this.serving.length === 0) return
        const [process, store] = random.pick(this.serving)
        process.arrive(() => process.run(judge.pauses.watch(call(this.delayed(store, process)))))
      })
    const duration = random.pick([1_500, 6_000, 15_000])
    callAfter(millis, (store) => pause(store, key, duration))
    if (random.chance(0.6)) callAfter(millis + random.between(0, 8_000), (store) => resume(store, key))
  }

  /** Stands for the other jobs of a busy process. */
  private admitIn(process: Process): Admit {
    const { judge, world, world: { random } } = this
    const admit = admitAfter(() => {
      this.aimAt(process)
      return random.between(1, random.pick([5, 300, 2_000]))
    })
    return (patience, signal) =>
      Effect.suspend(() => world.isClosing || random.chance(0.5) ? Effect.void : admit(patience, signal)).pipe(
        Effect.map(() => judge.onAdmitted(process))
      )
  }

  /** Random faults would seldom hit several attempts at one tick. */
  private aimAt(process: Process): void {
    const { world, world: { random } } = this
    if (!random.chance(this.profile.hitRate)) return
    world.after(random.between(0, random.pick([20, 300])), () => {
      if (world.isClosing) return
      // The faults of a quorum need a living process.
      if (random.chance(0.5) && this.serving.length > 1) this.kill(process)
      else this.shutDown(process)
    })
  }

  private rerun(process: Process): void {
    process.arrive(() => {
      const rerun = this.stores.has(process) ? this.reruns.get(process) : undefined
      if (rerun !== undefined) process.run(this.judge.watchRerun(process, rerun))
    })
  }

  /** Each world has only some kinds of operations, so that they do not hide each other. */
  private operate(): void {
    const { world, world: { random } } = this
    const release = (asks: boolean) => (process: Process, store: Stores) =>
      process.arrive(() => process.run(Effect.ignore(revoke(store, key, "lock", asks, undefined))))
    const operations = {
      "shutdown": this.shutDown,
      "new process": this.startSoon,
      "askRelease": release(true),
      "forceRelease": release(false),
      // A double click reaches all processes.
      "rerun": () => this.serving.forEach(([process]) => this.rerun(process))
    }
    for (const [name, operation] of Object.entries(operations).filter(() => random.chance(0.5))) {
      for (let times = random.pick([3, 12]); times > 0; times--) {
        world.after(random.between(0, faultsMillis), () => {
          if (this.serving.length === 0) return
          world.count(name)
          operation(...random.pick(this.serving))
        })
      }
    }
  }

  private go(millis: number, isEnough: () => boolean = () => false): void {
    const { world } = this
    const end = world.after(millis, () => {})
    while (world.now < end.at && world.violation === undefined && !isEnough() && world.step()) {
      this.judge.afterStep()
      if (++this.steps > stepsMax) world.violate("no endless loop", `${stepsMax} steps`)
    }
  }

  /** R81 (standing back). If all hosts have failed, the sick one can win until the others have stopped waiting. */
  private addSickHost(): void {
    const { judge, profile: { period }, world } = this
    // The head start is at most an eighth of the period, and must outweigh the varying latency of several requests.
    world.latencyMillisMax = Math.min(world.latencyMillisMax, period / 200)
    const isAfterOutage = this.isDatabaseDown = world.random.chance(0.5)
    if (isAfterOutage) this.go(6 * period)
    this.isDatabaseDown = false
    this.sickHost = this.start()
    world.count(isAfterOutage ? "sick hosts after an outage" : "sick hosts")
    const before = judge.successes
    this.go(sickTicks * period)
    const successes = judge.successes - before
    if (successes < sickTicks / 2) {
      world.violate("a sick host leaves most ticks to the others", `${successes} of ${sickTicks}`)
    }
  }

  /** R71 (due ticks). No process is up at the next tick, and the ticks of the next process are whole seconds later. */
  private editSchedule(): void {
    const { judge, profile: { period }, topology, world: { random } } = this
    const shift = random.pick([1_000, period - 1_000])
    this.go(Math.max(0, judge.onEdit(shift) - topology.now()) + random.between(0, random.pick([0.8, 2]) * period))
    this.start(shift)
    this.go(2 * period + storingMillis)
    judge.checkOwedRun()
    this.shutDownAll()
  }

  private shutDownAll(): void {
    for (const [process] of this.serving) this.shutDown(process)
    const left = () => [...this.programs].filter(([{ state }, fiber]) => state !== "dead" && !Edition.hasEnded(fiber))
    this.go(closingMillis, () => left().length === 0)
    for (const [{ name }] of left()) this.world.violate("a shutdown ends", name)
  }

  run(): void {
    const { judge, topology, world } = this
    for (let i = world.random.index(processesMax); i >= 0; i--) this.start()
    topology.unleash(world.random.chance(0.3) ? [] : lossyFaults)
    this.operate()
    if (hasPauses(world.seed)) this.pauseAfter(world.random.between(0, faultsMillis / 2))
    this.go(faultsMillis)

    world.isClosing = true
    world.log("", () => "no more faults")
    topology.heal()
    // Otherwise a new process could hide that the old ones are stuck.
    if (this.serving.length === 0) this.start()
    const checkEnds = judge.expectEnds()
    this.go(storingMillis)
    checkEnds()
    this.go(closingMillis + world.server.backMillis, () => judge.healedTick !== undefined)
    if (judge.healedTick === undefined) world.violate("a tick succeeds after the healing", "none has")
    else if (this.profile.options.maxDelay > 10_000 && world.random.chance(0.5)) this.addSickHost()

    this.shutDownAll()
    if (this.profile.period > 1_000) this.editSchedule()
    judge.checkTicks()
  }
}

/** Runs one world. A failing world runs again to record its trace. */
export const run = (seed: number, isTraced = false): Outcome => {
  const world = new World(seed, isTraced)
  const simulation = new Simulation(world)
  simulation.run()
  const { counts, now, trace, violation } = world
  const outcome: Outcome = { seed, violation, steps: simulation.steps, virtualMillis: now, counts, trace: [...trace] }
  world.forget()
  return violation !== undefined && !isTraced ? run(seed, true) : outcome
}
