/** The shared state of a simulated world: its server, processes and judges. */
import type { Flights } from "../../src/internal/flight/flightEngine.js"
import type { Engine } from "../../src/internal/lease/leaseEngine.js"
import type { Claim } from "../../src/internal/port/store.js"
import { BaseWorld } from "./baseWorld.js"
import type { Connection } from "./connection.js"
import { FlightJudge } from "./flights/judge.js"
import { Judge } from "./judge.js"
import { MoveJudge } from "./moveJudge.js"
import type { Process } from "./process.js"
import { PromptJudge } from "./promptJudge.js"
import { Server } from "./server.js"
import { SingletonJudge } from "./singletons.js"
import { TtlJudge } from "./ttlJudge.js"

export interface Member {
  readonly process: Process
  /** The connection for commands. `pubSub` is the one for messages. */
  readonly redis: Connection
  readonly pubSub: Connection
  readonly commandTimeoutMillis: number
  engine: Engine | undefined
  flights: Flights | undefined
}

export interface Ticket {
  readonly claim: Claim
  readonly token: string
}

export class World extends BaseWorld {
  readonly judge: Judge
  readonly flights: FlightJudge
  readonly prompt: PromptJudge
  readonly moves: MoveJudge
  readonly singletons: SingletonJudge
  readonly ttls: TtlJudge
  /** The primary. */
  server: Server
  readonly members: Array<Member> = []
  /** No new work starts and no new faults occur. */
  isClosing = false
  /** How long a restarted server grants nothing new (R42). */
  graceMillis: number | undefined
  /** That grace is the default one, which needs evidence of the restart. */
  hasDefaultGrace = false
  /** The processes to which a server has refused a command that watches it. */
  readonly unwatching = new Set<Process>()
  /** The server has the policy `volatile-lru`, so it evicts only keys that have an expiry (R86). */
  isVolatile = false
  /** A fixed limit of unanswered requests (R76). */
  unansweredMax: number | undefined
  /** All processes wait for replicas (R49). Otherwise only one does. */
  hasReplicas = false
  /** Some processes run the previous release. */
  isMixed = false
  /** The inboxes tell the scripts that they run in a cluster, and there are enough processes for that to matter (R68). */
  isCluster = false
  /** Some processes have a second layer. */
  hasSecondLayers = false
  /** Locks that were handed over, and that no process has adopted yet. */
  readonly tickets: Array<Ticket> = []
  /** The world has no faults at all. In a quorum: it has had none yet. */
  isCalm = false
  /** The probability of each fault per message. */
  rates = { messageLost: 0, messageDoubled: 0, messageLate: 0, replyStray: 0 }
  /** One way. */
  latencyMillisMin = 0.05
  latencyMillisMax = 2
  /** The probability that a timer fires very late. */
  lateTimers = 0
  /** Timers that were set during the faults can still fire late afterwards. */
  hadLateTimers = false
  private numbers = 0

  constructor(
    seed: number,
    isTraced: boolean,
    /** Stretches ttls, jobs and faults, but not the latency. See times.ts. */
    readonly scale = 1
  ) {
    super(seed, isTraced)
    this.judge = new Judge(this)
    this.flights = new FlightJudge(this)
    this.singletons = new SingletonJudge(this)
    this.prompt = new PromptJudge(this)
    this.moves = new MoveJudge(this)
    this.ttls = new TtlJudge(this)
    this.server = new Server(this)
    if (scale > 1) this.count("worlds at real times")
  }

  /** The longest ttl that a caller sets. */
  get ttlMillisMax(): number {
    return 3_000 * this.scale
  }

  /** A random duration. Only its maximum grows with the scale, so that short ones still occur. */
  duration(millisMin: number, millisMax: number): number {
    return this.random.between(millisMin, millisMax * this.scale)
  }

  nextNumber(): number {
    return ++this.numbers
  }

  latency(): number {
    return this.random.between(this.latencyMillisMin, this.latencyMillisMax)
  }

  timerLateness(): number {
    return this.random.chance(this.lateTimers) ? this.random.between(0, 120) : this.random.between(0, 1.5)
  }

  /** The delay of a late message or copy: up to about a short ttl, or up to more than the longest. */
  lateMillis(): number {
    return this.duration(0, this.random.chance(0.5) ? 500 : 4_000)
  }

  reconnectMillis(): number {
    return this.random.chance(0.8) ? this.random.between(5, 100) : this.random.between(100, 2_000)
  }

  /** Whether the process is still connected to a server that is no longer the primary. */
  isAstray(process: Process): boolean {
    return this.members.some((member) => member.process === process && member.redis.isAstray)
  }

  engineOf(process: Process): Engine | undefined {
    return this.members.find((member) => member.process === process)?.engine
  }

  /** Another layer of the same process. */
  besides({ process }: Member): Member | undefined {
    return this.members.find((one) => one.process !== process && one.process.host === process.host)
  }

  /**
   * Drops the world's data to save memory. The fibers of a killed process never end, and Effect retains every
   * unfinished fiber.
   */
  forget(): void {
    this.clear()
    this.trace.length = 0
    this.members.length = 0
    this.judge.tokens.clear()
    this.flights.tokens.clear()
    this.flights.running.clear()
    this.flights.abandoned.clear()
    this.flights.askers.clear()
    this.server.backend.clear()
  }
}
