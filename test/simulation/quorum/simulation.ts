/**
 * Simulates a quorum: several processes, each with a real engine and quorum store, and servers that fail and recover. A
 * phase without faults follows, in which every caller must settle. At the end, nothing must remain on the servers. The
 * seed determines the whole run.
 */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import type { LockAcquisitionError } from "../../../src/DlockError.js"
import { permitsMax } from "../../../src/internal/api/options/lock.js"
import type { Engine, LeaseRequest } from "../../../src/internal/lease/leaseEngine.js"
import { isLost } from "../../../src/internal/lease/leaseMachine.js"
import type { LiveLease } from "../../../src/internal/lease/leaseScheduler.js"
import type { FlightEvent } from "../../../src/internal/port/flightStore.js"
import { Inbox } from "../../../src/internal/port/inbox.js"
import * as Key from "../../../src/internal/port/key.js"
import type { Claim, InboxEvent } from "../../../src/internal/port/store.js"
import * as QuorumStore from "../../../src/internal/quorum/quorumStore.js"
import { leaseTerms } from "../../support/leaseTerms.js"
import { Host } from "../host.js"
import { present } from "../library.js"
import { Process } from "../process.js"
import type { Outcome } from "../simulation.js"
import { defaultCommandTimeoutMillis, defaultTtlMillis, hasRealTimes, scaleOf } from "../times.js"
import { World } from "../world.js"
import { answerMillisMax, GhostJudge, HeldJudge, PromptJudge, QuorumJudge } from "./judge.js"
import type { Running as Part } from "./nemesis.js"
import { Nemesis } from "./nemesis.js"
import { Node } from "./node.js"
import type { Scenario } from "./scenario.js"
import { scenarioOf } from "./scenario.js"
import { Wire } from "./wire.js"

/** The scale of the world stretches these. */
const faultsMillis = 15_000
const closingMillis = 60_000
const echoMillis = 15_000
const stepsMax = 400_000

interface Running extends Part {
  readonly scope: Scope.Closeable
  readonly engine: Engine
  readonly fibers: Array<Fiber.Fiber<void, unknown>>
}

class Simulation {
  readonly world: World
  readonly judge: QuorumJudge
  readonly prompt: PromptJudge
  readonly ghosts: GhostJudge
  readonly heldJudge: HeldJudge
  readonly nodes: ReadonlyArray<Node>
  readonly running: Array<Running> = []
  readonly scenario: Scenario
  readonly nemesis: Nemesis
  /** In ascending order. */
  readonly ttls: ReadonlyArray<number>
  readonly commandTimeoutMillis: number
  steps = 0

  constructor(readonly seed: number, isTraced: boolean) {
    this.world = new World(seed, isTraced, scaleOf(seed))
    const { random, ttlMillisMax } = this.world
    this.ttls = hasRealTimes(seed) ? [defaultTtlMillis, ttlMillisMax] : [600, 1_500, ttlMillisMax]
    this.commandTimeoutMillis = hasRealTimes(seed) ? defaultCommandTimeoutMillis : 1_000
    const graceMillis = ttlMillisMax
    this.judge = new QuorumJudge(this.world)
    this.prompt = new PromptJudge(this.world)
    this.ghosts = new GhostJudge(this.world)
    this.heldJudge = new HeldJudge(this.world)
    this.scenario = scenarioOf(seed)
    this.world.isCalm = ["one away", "one refuses", "majority lost"].includes(this.scenario)
    const isStorm = this.scenario === "storm"
    this.world.latencyMillisMax = isStorm ? random.pick([1, 5, 30]) : 5
    this.world.rates.messageLost = isStorm ? random.pick([0, 0.1]) : 0
    const count = seed % 4 === 2 ? 5 : 3
    // Fences derive from clocks. The skew stays below the grace period, so a fence granted after a data loss is still
    // higher than the lost one.
    const skewMillis = random.pick([0, 50, 0.8 * graceMillis])
    this.nodes = Array.from(
      { length: count },
      (_, i) =>
        new Node(
          this.world,
          `S${i + 1}`,
          random.between(0.995, 1.005),
          1e9 + random.between(0, skewMillis),
          graceMillis
        )
    )
    // Allows for the grace period after the previous loss, and for renewals after that.
    const betweenLossesMillis = graceMillis + (this.scenario === "restarts" ? 4 * this.ttls[0]! : 2 * ttlMillisMax)
    const start = () => this.start()
    this.nemesis = new Nemesis(this.world, this.scenario, this.nodes, this.running, betweenLossesMillis, start)
  }

  private start(): void {
    const { random } = this.world
    const [rate, startMillis] = [random.between(0.995, 1.005), random.between(1, 1e6)]
    const process = new Process(new Host(this.world, `P${this.running.length + 1}`, rate, startMillis))
    let tokens = 0
    const fiber = process.run(Effect.gen(function*(this: Simulation) {
      const scope = yield* Scope.make()
      const wires: Array<Wire> = []
      for (const node of this.nodes) {
        const [inbox, flightInbox] = [new Inbox<InboxEvent>(), new Inbox<FlightEvent>()]
        wires.push(new Wire(this.world, process, node, inbox, flightInbox, this.commandTimeoutMillis))
      }
      const commandTimeout = Duration.millis(this.commandTimeoutMillis)
      const store = yield* Scope.provide(
        QuorumStore.make({ members: wires, commandTimeout, whyNotIndependent: () => undefined }),
        scope
      )
      const engine = yield* present.makeEngine({
        store,
        commandTimeout,
        tokens: { make: () => `${process.name}.${++tokens}`, isOwn: (token) => token.startsWith(`${process.name}.`) }
      }).pipe(Scope.provide(scope))
      const running: Running = { process, wires, scope, engine, fibers: [] }
      this.running.push(running)
      const callers = this.scenario === "restarts" ? 1 : 1 + random.index(3)
      for (let i = callers; i > 0; i--) running.fibers.push(yield* Effect.forkDetach(this.caller(running)))
    }.bind(this)))
    fiber.addObserver((exit) => {
      if (Exit.isFailure(exit)) this.world.violate("no defect", Cause.pretty(exit.cause))
    })
  }

  // ------------------------------------------------------------------------------------------------------- callers

  private claims(): ReadonlyArray<Claim> {
    const { random } = this.world
    const lock = (key: string): Claim => ({ kind: "lock", key, permits: 1, limit: 1 })
    const roll = random.next()
    if (roll < 0.7) return [lock("k")]
    if (roll < 0.85) {
      const permits = random.chance(0.6) ? 1 : permitsMax
      return [{ kind: "readWriteLock", key: "rw", permits, limit: permitsMax }]
    }
    return Key.inOrder(["k", "other"]).map(lock)
  }

  private request(process: Process): LeaseRequest<LockAcquisitionError> {
    const { random } = this.world
    const waits = random.chance(this.scenario === "one away" ? 0.3 : 0.8)
    return {
      claims: this.claims(),
      terms: leaseTerms({
        ttlMillis: this.scenario === "restarts" ? this.ttls[0]! : random.pick(this.ttls),
        delayMillis: random.chance(0.1) ? 300 * this.world.scale : 0,
        renew: this.scenario === "restarts" || !random.chance(0.1),
        metadata: process.name
      }),
      waits,
      waitMillis: !waits || random.chance(0.5) ? Infinity : this.world.duration(1, 3_000),
      refuse: ([first]) => first
    }
  }

  private sleep(millisMax: number): Effect.Effect<void> {
    return Effect.suspend(() => Effect.sleep(Duration.millis(this.world.duration(0, millisMax))))
  }

  private caller(running: Running): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (this.world.isClosing) return Effect.void
      const used = Effect.andThen(this.sleep(200), Effect.suspend(() => this.use(running)))
      return Effect.andThen(used, this.caller(running))
    })
  }

  /** Acquires and releases a lock. Some calls are interrupted at a random point. */
  private use({ engine, process }: Running): Effect.Effect<void> {
    const { world } = this
    const request = this.request(process)
    const beganAt = world.now
    const used = Effect.uninterruptibleMask((restore) =>
      Effect.matchCauseEffect(present.acquire(engine, request, restore), {
        onFailure: (cause) => {
          const error = Option.getOrUndefined(Cause.findErrorOption(cause))
          world.count(`told ${error === undefined ? "of the interruption" : `${error._tag} ${error.reason}`}`)
          if (error?._tag === "BackendError") this.prompt.onFailure(error.message)
          else if (error?.reason === "Held") this.heldJudge.onHeld(beganAt)
          // An interrupted call has received no answer.
          if (!request.waits && error !== undefined) this.prompt.onAnswer(process, beganAt)
          return Cause.hasDies(cause) ? Effect.die(Cause.squash(cause)) : Effect.void
        },
        onSuccess: (lease) => {
          if (!request.waits) this.prompt.onAnswer(process, beganAt)
          return this.hold(engine, process, lease, restore)
        }
      })
    )
    if (!world.random.chance(0.2)) return used
    return Effect.flatMap(Effect.forkChild(used), (fiber) => Effect.andThen(this.sleep(600), Fiber.interrupt(fiber)))
  }

  private hold(
    engine: Engine,
    process: Process,
    lease: LiveLease,
    restore: <A, E>(effect: Effect.Effect<A, E>) => Effect.Effect<A, E>
  ): Effect.Effect<void> {
    const { world } = this
    world.count("holds")
    world.log(
      process.name,
      () => `holds ${lease.token} ${lease.state._tag === "Held" ? lease.state.fences.join() : ""}`
    )
    const hold = this.judge.onHeld(process, lease)
    world.ttls.onGiven(process, lease)
    const writes = lease.claims[0]?.permits === permitsMax && world.random.chance(0.5)
    const lowered = Effect.suspend(() => {
      hold.isLowered = writes
      return writes ? Effect.ignore(engine.lower(lease, 1)) : Effect.void
    })
    const longest = this.scenario === "restarts" ? faultsMillis : 2_500
    const work = Effect.andThen(this.sleep(world.random.pick([20, 400, longest])), lowered)
    return Effect.flatMap(Effect.exit(restore(Effect.raceFirst(work, engine.lost(lease)))), () => {
      if (this.scenario === "restarts" && isLost(lease.state)) {
        world.violate(
          "servers that restart one after the other lose no lock",
          `${process.name} has lost ${lease.token}`
        )
      }
      this.judge.onDone(hold)
      world.log(process.name, () => `gives back ${lease.token}`)
      return Effect.ignore(engine.release(lease))
    })
  }

  // --------------------------------------------------------------------------------------------------------- a run

  /** Checks that abandoned tokens are removed from the servers instead of staying until they expire. */
  private lookForGhosts(): void {
    const wanted = new Set(
      this.running.flatMap(({ engine }) => Array.from(engine.scheduler.leases, ([token]) => token))
    )
    this.ghosts.look(this.nodes.flatMap((node) => node.tokens()), wanted)
    if (!this.world.isClosing) this.world.after(100, () => this.lookForGhosts())
  }

  private go(until: number, isEnough: () => boolean = () => false): void {
    const { world } = this
    while (world.now < until && world.violation === undefined && !isEnough()) {
      if (!world.step()) {
        world.now = until
        return
      }
      this.judge.afterStep()
      world.ttls.afterStep(() => answerMillisMax(world))
      if (++this.steps > stepsMax * world.scale) world.violate("no endless loop", `${this.steps} steps`)
    }
  }

  /** Schedules the only fault of a world, which is calm until then. */
  private failWithin(millisMax: number, fail: () => void): void {
    this.world.after(this.world.duration(1_000, millisMax), () => {
      this.world.isCalm = false
      fail()
    })
  }

  run(): void {
    const { world } = this
    for (let i = this.scenario === "restarts" ? 1 : 2 + world.random.index(3); i > 0; i--) this.start()
    const node = world.random.pick(this.nodes)
    if (this.scenario === "one away") {
      this.failWithin(4_000, () => {
        this.nemesis.leave(node, world.random.pick(["dead", "frozen"]))
        this.prompt.begin()
      })
    }
    if (this.scenario === "one refuses") {
      this.failWithin(4_000, () => {
        node.isRefusing = true
        this.prompt.begin()
      })
    }
    if (this.scenario === "majority lost") {
      this.failWithin(8_000, () => {
        const state = world.random.pick(["dead", "frozen"] as const)
        for (const lost of this.nodes.slice(0, Math.ceil(this.nodes.length / 2))) this.nemesis.leave(lost, state)
        this.heldJudge.begin()
      })
    }
    if (this.scenario === "one slow") {
      node.slowMillis = world.random.between(5, 300)
      this.lookForGhosts()
    }
    this.nemesis.unleash()
    this.go(faultsMillis * world.scale)
    world.isClosing = true
    this.nemesis.heal()
    world.log("", () => "no more faults")
    const living = this.running.filter(({ process }) => process.state !== "dead")
    this.go(world.now + closingMillis * world.scale, () => living.every(({ fibers }) => fibers.every(Edition.hasEnded)))
    for (const { fibers, process } of living) {
      const left = fibers.filter((fiber) => !Edition.hasEnded(fiber)).length
      if (left > 0) world.violate("every caller settles", `${left} of ${process.name} have not`)
    }
    this.go(world.now + echoMillis * world.scale)
    for (const node of this.nodes) for (const left of node.left()) world.violate("nothing is left", left)
  }
}

export const run = (seed: number, isTraced = false): Outcome => {
  const simulation = new Simulation(seed, isTraced)
  simulation.run()
  const { steps, world } = simulation
  const { counts, now, trace, violation } = world
  const outcome: Outcome = { seed, violation, steps, virtualMillis: now, counts, trace: [...trace] }
  world.forget()
  return violation !== undefined && !isTraced ? run(seed, true) : outcome
}
