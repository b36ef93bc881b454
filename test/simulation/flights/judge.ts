/**
 * Checks the invariants of flights under any fault. Jobs report when they begin and end. Callers report their calls and
 * their outcomes. The store reports every command. Each run of a job produces a unique value.
 */
import type { BackendError } from "../../../src/DlockError.js"
import type { Flight } from "../../../src/internal/flight/flight.js"
import type { LeaderLease, Leading, Stopping } from "../../../src/internal/flight/flightMachine.js"
import { isCancelled } from "../../../src/internal/flight/payload.js"
import type {
  CacheAnswer,
  FinishAnswer,
  FinishRequest,
  FlightAnswer,
  FlightItem,
  Found,
  JoinAnswer,
  JoinRequest
} from "../../../src/internal/port/flightStore.js"
import type { Reply } from "../../support/lua/interpreter.js"
import type { Backend } from "../backend.js"
import type { Host } from "../host.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import { CacheJudge } from "./cacheJudge.js"
import { CancelJudge } from "./cancelJudge.js"
import { ForgetJudge } from "./forgetJudge.js"
import type { Limits, Work } from "./limitJudge.js"
import { hasReached, isOverdue, LimitJudge } from "./limitJudge.js"
import { PrivateJudge } from "./privateJudge.js"
import { ProgressJudge } from "./progressJudge.js"
import { RetentionJudge } from "./retentionJudge.js"
import { ViewJudge } from "./viewJudge.js"

const noSharedClosing = "R78: no outcome that reaches another process or the cache stems from a closing"

/** One participation in a flight, as leader or follower. */
interface Token {
  readonly name: string
  readonly id: string
  readonly process: Process
  /** The token existed during a data loss, a clock step or a suspend of its process. Its flight can overlap another. */
  tainted: boolean
  /** A cancellation has ended its lease, or has reached its process. */
  isCancelled: boolean
  run: Run | undefined
  followed: boolean
  /** When its join was sent, by the world's clock. It cannot have led before. */
  readonly joinedAt: number
  ledAt: number
  /** The number of followers in the last answer. */
  followers: number
  /** When the last refresh was sent. `renewedAt` is when the last command that returned a lease was sent. */
  askedAt: number
  renewedAt: number
  /** The total pause time of the process at the last renewal. */
  pausedMillis: number
  /** The end of the lease, according to the engine. */
  deadline: number
  /** The server answered that the token no longer leads. */
  lost: boolean
  readonly ttlMillis: number
  /** When the process first sent a leave, by its own clock. `leaves` counts them; `isLeft` means that one arrived. */
  leftAt: number
  leaves: number
  isLeft: boolean
  stopping: boolean
  /** The outcomes that this token can receive as a follower. */
  readonly outcomes: Set<string>
  /** Further outcomes that it can receive, from a finish that stopped halfway. */
  readonly halfDone: Set<string>
}

export interface Run {
  readonly name: number
  readonly id: string
  readonly process: Process
  readonly token: Token | undefined
  /** The outcome was produced outside the flight and pushed. */
  readonly isPushed: boolean
  /** R75 (private runs): it has no lease, and can overlap any other run. */
  readonly isPrivate: boolean
  readonly beganAt: number
  readonly work: Work
  /** A push whose outcome belongs to a later lease than the one under which it began. */
  isResumed: boolean
  /** How long the store may serve the outcome, fresh or stale. */
  cachedMillis: number
  /** Whether its call has the option `keep`, even if that declines to cache the outcome. */
  hasKeep: boolean
  isFailure: boolean
  /** The typed error that the job fails with. */
  error?: object
  isUnencodable?: boolean
  /** A call inside the job has failed because its layer has closed. */
  stemsFromClosing?: boolean
  /** Whether its process has learned from the store that the outcome was accepted. */
  isConfirmed: boolean
  /** Whether its finish has had any answer. */
  isAnswered?: boolean
  /** Whether a server has executed its finish after another token had led. */
  isSuperseded?: boolean
  /** When the job ended, or the push was completed. The flight of a push can be open for longer, until `endedAt`. */
  producedAt: number
  endedAt: number | undefined
  /** When the server accepted the run's finish. A server that lost the first finish can accept it again. */
  acceptedAt: number | undefined
  unwantedSince: number | undefined
}

export interface Asking {
  /** The greatest age of a cached outcome that it accepts, fresh or stale. */
  readonly keepMillis: number
  readonly acceptsFailure: boolean
  readonly runsAlone: boolean
  readonly isPush: boolean
  readonly hasAccept: boolean
  readonly localErrors?: boolean
}

export interface Asker extends Asking {
  readonly id: string
  readonly process: Process
  readonly arrivedAt: number
  /** The same time, by the clock of its process. */
  readonly askedAt: number
  /** The job of a `fanout`. */
  job?: object
}

/** The number of the run that produced a payload. */
const runOf = (payload: string): number => Number(/run\D{1,3}(\d+)/.exec(payload)?.[1] ?? NaN)

/** Whether the payload is the failure of a job that has exceeded `maxRun`. Nothing else interrupts a job here. */
const isInterrupted = (payload: string): boolean => payload.includes("Interrupted")

/** Whether the payload replaces an error that could not be encoded. It names no run. */
const isUnencoded = (payload: string): boolean => payload.includes(`"Encode"`)

const isPayloadOf = (run: Run, payload: string): boolean =>
  run.isUnencodable ? isUnencoded(payload) : run.name === runOf(payload)

/**
 * R41: a process remembers 256 leaves of flights. A token takes two of them if a join gives it up during its finish.
 */
const rememberedMin = 128

/**
 * A dead follower counts for a ttl, the leader learns of its end with a renewal a third of a ttl later (R35, R43), and a
 * slow job takes two ttls to stop. The longest delay of a request and the longest `linger` come on top.
 */
const unwantedMillisMax = ({ scale, ttlMillisMax }: World, leaseMillis: number): number =>
  leaseMillis + leaseMillis / 3 + 2 * ttlMillisMax + (4_000 + 2_000) * scale
/** Allows for a dead leader's lease, a running job that is slow to stop, and the caller's own job. All grow with the ttl. */
const settleMillisMax = ({ scale }: World, leaseMillis: number): number => leaseMillis + 22_000 * scale
const lookEveryMillis = 100

export class FlightJudge {
  readonly tokens = new Map<string, Token>()
  readonly runs: Array<Run> = []
  readonly running = new Set<Run>()
  /** Jobs that have not ended, but that their flight has let go after `maxRun` or `cancel`. They can overlap others. */
  readonly abandoned = new Set<Run>()
  readonly askers = new Set<Asker>()
  /** The token that last became the leader, by process name and flight id. */
  private readonly leads = new Map<string, Token>()
  /** Tokens whose engine knows of no join on the wire. */
  private readonly unsent = new Set<string>()
  private readonly suspended = new Set<Host>()
  private isSteppedAt = Infinity
  private lookAt = 0
  /** The longest ttl of a caller, unless a process has doubled a lease beyond that (R77, longer leases). */
  private leaseMillisMax: number

  readonly forgets: ForgetJudge
  readonly cancels: CancelJudge
  readonly views: ViewJudge
  readonly cache: CacheJudge
  readonly limits: LimitJudge
  readonly privates: PrivateJudge
  readonly retention: RetentionJudge
  private readonly progress: ProgressJudge

  constructor(readonly world: World) {
    this.forgets = new ForgetJudge(world)
    this.cancels = new CancelJudge(world)
    this.views = new ViewJudge(world)
    this.cache = new CacheJudge(world)
    this.limits = new LimitJudge(world)
    this.privates = new PrivateJudge(world)
    this.retention = new RetentionJudge(world)
    this.progress = new ProgressJudge(world)
    this.leaseMillisMax = world.ttlMillisMax
  }

  /** Taints the tokens of one process, or of all processes. */
  taint(process?: Process): void {
    for (const token of this.tokens.values()) {
      if (process === undefined || token.process.host === process.host) token.tainted = true
    }
    if (process) this.suspended.add(process.host)
    else this.onStep()
  }

  /** Records a step of the server's clock. */
  onStep(): void {
    this.retention.expire()
    this.isSteppedAt = Math.min(this.isSteppedAt, this.world.now)
  }

  /** Only the `state` key records the leader, so only its eviction taints tokens. */
  onEvicted(id: string, part: string): void {
    this.cancels.onLost(id)
    if (part !== "followers") this.retention.onLost(id)
    if (part !== "state") return
    for (const token of this.tokens.values()) if (token.id === id) token.tainted = true
  }

  // ----------------------------------------------------------------------------------------------------- requests

  onJoinSent(process: Process, { replaces, id, token, ttlMillis }: JoinRequest): void {
    if (this.tokens.has(token)) this.world.violate("R11: a token serves one attempt", token)
    if (replaces !== undefined) this.onGivenUp(replaces)
    if (this.leads.get(`${process.name} ${id}`)?.ttlMillis === ttlMillis / 2) {
      this.world.count("joins with twice the lease")
      this.leaseMillisMax = Math.max(this.leaseMillisMax, ttlMillis)
    }
    this.tokens.set(token, {
      name: token,
      id,
      process,
      isCancelled: false,
      tainted: this.world.isAstray(process),
      run: undefined,
      followed: false,
      joinedAt: this.world.now,
      ledAt: Infinity,
      followers: 0,
      askedAt: -Infinity,
      renewedAt: -Infinity,
      pausedMillis: 0,
      deadline: -Infinity,
      lost: false,
      ttlMillis,
      leftAt: Infinity,
      leaves: 0,
      isLeft: false,
      stopping: false,
      outcomes: new Set(),
      halfDone: new Set()
    })
  }

  onRefreshSent(process: Process, items: ReadonlyArray<FlightItem>): void {
    for (const { token } of items) {
      const known = this.tokens.get(token)
      if (known) known.askedAt = process.now()
      else this.world.violate("R30: a token is known before it is refreshed", token)
    }
  }

  private onLeaveSent(token: string): void {
    const known = this.tokens.get(token)
    if (known === undefined) return
    known.leaves++
    known.leftAt = Math.min(known.leftAt, known.process.now())
  }

  /** Records that the server has removed the token. */
  onLeft(token: string | undefined): void {
    const known = token === undefined ? undefined : this.tokens.get(token)
    if (known) known.isLeft = true
  }

  /** Counts the leaves of each token that the process has certainly left and that could still be unexpired (R41). */
  leftLately(process: Process): ReadonlyMap<string, number> {
    const latest = [...this.tokens].filter(([, one]) => one.process === process && one.leftAt < Infinity)
      .sort(([, a], [, b]) => a.leftAt - b.leftAt)
      .slice(-rememberedMin)
    const isMeant = ({ isLeft, leftAt, ttlMillis }: Token) => isLeft && process.now() < leftAt + ttlMillis
    return new Map(latest.flatMap(([token, one]) => isMeant(one) ? [[token, one.leaves]] : []))
  }

  onGivenUp(token: string): void {
    this.onLeaveSent(token)
    const run = this.tokens.get(token)?.run
    this.noteAbandoned()
    if (run && this.running.has(run)) {
      this.world.violate("R31: a flight is given up only when its job has ended", `${token}, run ${run.name}`)
    }
  }

  onFinishSent(process: Process, { id, payload, token }: FinishRequest): void {
    this.onLeaveSent(token)
    this.privates.onPayloadSent(this.runs[runOf(payload)])
    // The process cannot know who follows, so it must not even send such an outcome.
    if (this.runs[runOf(payload)]?.stemsFromClosing) {
      this.world.violate(noSharedClosing, `${token}: run ${runOf(payload)}`)
    }
    // A push leader can close its scope without an outcome.
    if (payload.includes("Abandoned")) return
    const known = this.tokens.get(token)
    if (isInterrupted(payload)) {
      this.noteAbandoned()
      return this.limits.onInterruptedSent(process, id, known?.run?.isPushed ? undefined : known?.run?.work)
    }
    const pushed = this.runs[runOf(payload)]
    // The process can have produced this outcome during an earlier turn as leader. The flight was open until now.
    if (known && pushed?.isPushed && pushed.process === known.process) {
      pushed.isResumed ||= known !== pushed.token
      known.run = pushed
      pushed.endedAt = this.world.now
    }
    const run = this.tokens.get(token)?.run
    if (run?.endedAt === undefined) this.world.violate("R32: only what has ended is finished", token)
    if (run === undefined || !isPayloadOf(run, payload)) {
      this.world.violate("an outcome is what the job produced", `${token}: ${payload}`)
    }
  }

  onFinished(token: string, answer: FinishAnswer): void {
    this.onLeft(token)
    const run = this.tokens.get(token)?.run
    if (run === undefined) return
    run.isAnswered = true
    if (answer._tag === "Accepted" || answer._tag === "Forgotten") run.isConfirmed = true
  }

  onCancelled(token: string): void {
    const known = this.tokens.get(token)
    if (known) known.isCancelled = true
  }

  /** Wraps the `onSend` of a join. The engine relies on it to skip the leave of a token that was never sent. */
  watchSends({ isWanted, token }: JoinRequest, onSend: () => void): () => void {
    this.unsent.add(token)
    return () => {
      // If the engine has already given up the token, it is too late.
      if (isWanted()) this.unsent.delete(token)
      onSend()
    }
  }

  join(token: string, run: () => Reply): Reply {
    if (this.unsent.has(token)) this.world.violate("R36: a join that counts as unsent never arrives", token)
    const reply = run()
    if (Array.isArray(reply) && reply[1] === "Late") this.world.count("joins too late")
    return reply
  }

  /** Observes a finish as a server executes it. */
  finish(request: FinishRequest, backend: Backend, run: () => Reply): Reply {
    const { id, payload, token } = request
    const flight = backend.flight(id)
    // A join that failed halfway leaves its token in the set, but without an entry it follows nobody.
    const followers = [...flight?.followers.keys() ?? []].filter((token) => flight?.hasEntry(token))
    const living = followers.filter((token) => flight!.followers.get(token)! > backend.server.nowMillis())
    const before = flight?.done.has(token)
    const reply = run()
    if (backend.server.isHalfDone) {
      for (const follower of followers) this.tokens.get(follower)?.halfDone.add(payload)
    }
    if (!Array.isArray(reply)) return reply
    if (reply[1] === "Forgotten") this.world.count("runs forgotten")
    if (reply[1] === "Outcome") {
      this.world.count("outcomes that came after a cancel")
    } else if (reply[1] === "Superseded") {
      this.world.count("outcomes that came too late")
      const run = this.tokens.get(token)?.run
      if (run) run.isSuperseded = true
    } else if (!before) {
      const run = this.tokens.get(token)?.run
      if (run && isPayloadOf(run, payload)) {
        run.acceptedAt = this.world.now
        this.cache.onStored(run, flight?.cached !== undefined)
      }
      for (const follower of followers) this.tokens.get(follower)?.outcomes.add(payload)
      this.retention.onServed(backend.server, request, living)
      if (this.world.isCluster && payload.length <= 65_536 && payload.length * living.length > 262_144) {
        this.world.count("outcomes with too many copies for a cluster")
      }
    }
    return reply
  }

  // ------------------------------------------------------------------------------------------------------- replies

  /** The answer to a join or a refresh reaches the process. */
  onAnswer(
    process: Process,
    { id, token }: { readonly id: string; readonly token: string },
    sentAt: number,
    answer: JoinAnswer | FlightAnswer | { readonly _tag: "Kept"; readonly payload: string }
  ): void {
    const known = this.tokens.get(token)
    if (known === undefined) return this.world.violate("R30: a token is known before it is answered", token)
    if ("remainingMillis" in answer) this.cancels.onRunning(process, token, sentAt)
    switch (answer._tag) {
      case "Leads":
        if (known.ledAt === Infinity) this.world.count(known.followed ? "flights taken over" : "flights led")
        known.ledAt = Math.min(known.ledAt, process.now())
        // One step can deliver several answers, so check a stopped job before this answer replaces the follower count.
        this.checkStopNow(known)
        known.followers = answer.followers
        this.cache.onRoundTrip(process, process.now() - sentAt)
        // The engine has already dropped the expired lease.
        if (known.run && process.now() >= known.deadline) return
        known.renewedAt = Math.max(known.renewedAt, sentAt)
        known.pausedMillis = process.pausedMillis
        this.leads.set(`${process.name} ${id}`, known)
        return
      case "Follows":
        known.followed = true
        break
      case "Outcome":
        this.onOutcome(token, answer.payload, "read again")
        break
      case "Cached":
        this.world.count("outcomes kept")
        this.cache.onServed(process, runOf(answer.payload))
        this.onLeft(token)
    }
    if (answer._tag !== "Failed" && sentAt > known.ledAt) known.lost = true
  }

  onCacheRead(process: Process, answer: CacheAnswer): void {
    this.world.count(`cache reads: ${answer._tag}${"isDue" in answer && answer.isDue ? ", due" : ""}`)
    if (answer._tag === "Gone") return
    // The store leaves out a payload that the process has.
    const run = answer.payload === "" ? this.tokens.get(answer.run)?.run?.name : runOf(answer.payload)
    if (run !== undefined) this.cache.onServed(process, run)
  }

  /** The callers of a rechecked hit are judged like any others (R89, rechecks). */
  onRechecked(process: Process, answer: Found | BackendError | undefined): void {
    if (answer?._tag !== "Found") return this.world.count(answer ? "rechecks that failed" : "rechecks overtaken")
    this.world.count("rechecked hits")
    this.cache.onServed(process, runOf(answer.payload))
  }

  onOutcome(token: string, payload: string, how: string): void {
    this.world.count(`outcomes ${how}`)
    if (isCancelled(payload)) return this.onCancelled(token)
    this.retention.onReceived(token)
    const known = this.tokens.get(token)
    if (known && isInterrupted(payload)) this.limits.onInterruptedHeard(known.process, known.id)
    if (known && isUnencoded(payload)) this.privates.onUnencodedHeard(known.process, known.id)
    if (known === undefined || known.halfDone.has(payload)) return
    // A late copy of its join can count again when the server's clock was set back (R3).
    const mayFollowAgain = known.tainted || this.world.now >= this.isSteppedAt
    if (known.outcomes.has(payload) && (known.outcomes.size === 1 || mayFollowAgain)) return
    this.world.violate("everybody of one flight gets the same outcome", `${token}: run ${runOf(payload)}`)
  }

  // ----------------------------------------------------------------------------------------------- jobs and callers

  /** Records the start of a job. `alone`: it runs for this process only and can overlap other runs. */
  onBegin(process: Process, id: string, alone: boolean, limits: Limits, privateFlight?: Flight): Run {
    this.noteAbandoned()
    const token = alone ? undefined : this.leads.get(`${process.name} ${id}`)
    const run: Run = {
      name: this.runs.length,
      id,
      process,
      token,
      isPushed: false,
      isPrivate: privateFlight !== undefined,
      beganAt: this.world.now,
      work: this.limits.onBegin(process, id, limits, privateFlight),
      cachedMillis: 0,
      hasKeep: false,
      isFailure: false,
      isConfirmed: false,
      isResumed: false,
      producedAt: Infinity,
      endedAt: undefined,
      acceptedAt: undefined,
      unwantedSince: undefined
    }
    const how = run.isPrivate ? ", in private" : alone ? ", alone" : ""
    this.world.log(process.name, () => `begins run ${run.name} of ${id}${how}`)
    if (run.isPrivate) this.privates.onBegin(run, this.askers)
    else if (alone) this.world.count("jobs that run alone")
    else if (token === undefined) this.world.violate("a job runs only where it leads", `run ${run.name} of ${id}`)
    else if (token.run) this.world.violate("a flight runs one job", `runs ${token.run.name} and ${run.name} of ${id}`)
    else token.run = run
    for (const other of this.running) {
      if (other.id !== id || other.process.state === "dead") continue
      const both = `runs ${other.name} and ${run.name} of ${id}`
      if (run.isPrivate || other.isPrivate) {
        this.world.count("overlaps with a private run")
      } else if (other.process === process) {
        this.world.violate("R31: a process awaits its job's end", both)
      } else if (
        !alone && !other.token?.tainted && !token?.tainted && !other.token?.isCancelled && !token?.isCancelled &&
        other.process.now() < (other.token?.deadline ?? 0)
      ) {
        this.world.violate("jobs of one id do not overlap", both)
      } else {
        this.world.count("jobs beside one that has lost its lease")
      }
    }
    if ([...this.abandoned].some((other) => other.id === id && other.process.state !== "dead")) {
      this.world.count("jobs beside an abandoned one")
    }
    this.progress.onBegin(run, this.leads.get(`${run.process.name} ${run.id}`)?.ttlMillis ?? Infinity, this.askers)
    this.runs.push(run)
    this.running.add(run)
    return run
  }

  private noteAbandoned(): void {
    for (const run of this.running) {
      if (!(isOverdue(run.work) || run.token?.isCancelled) || run.work.state() !== undefined) continue
      this.running.delete(run)
      this.abandoned.add(run)
    }
  }

  /**
   * Records that a push has begun its work, outside the flight. Losing the lease does not stop that work, so runs can
   * overlap. Returns a function that records the outcome.
   */
  onPush(work: Work, cachedMillis: number): () => Run {
    const { id, process } = work
    const leader = () => this.leads.get(`${process.name} ${id}`)
    const [first, beganAt] = [leader(), this.world.now]
    return () => {
      const token = leader()
      const run: Run = {
        ...{ name: this.runs.length, id, process, token, beganAt, work, cachedMillis, endedAt: this.world.now },
        ...{
          isPushed: true,
          isPrivate: false,
          hasKeep: cachedMillis > 0,
          isFailure: false,
          isConfirmed: false,
          isResumed: token !== first
        },
        ...{ producedAt: this.world.now, acceptedAt: undefined, unwantedSince: undefined }
      }
      this.runs.push(run)
      if (token) token.run ??= run
      return run
    }
  }

  onEnd(run: Run): void {
    run.producedAt = run.endedAt = this.world.now
    this.running.delete(run)
    this.abandoned.delete(run)
    this.limits.onEnd(run.work)
    this.world.log(run.process.name, () => `ends run ${run.name}`)
  }

  onAsk(process: Process, id: string, asking: Asking): Asker {
    const asker: Asker = { ...asking, id, process, arrivedAt: this.world.now, askedAt: process.now() }
    this.askers.add(asker)
    return asker
  }

  onSettled(asker: Asker): void {
    if (!this.askers.delete(asker)) this.world.violate("no caller is answered twice", asker.id)
  }

  /** The function `accept` of the caller was called. */
  onVerdict(asker: Asker, result: string, isAccepted: boolean): void {
    const run = this.runs[runOf(result)]
    if (run?.id === asker.id) this.cache.onVerdict(asker, run, isAccepted)
    else this.world.violate("an outcome is what the job produced", result)
  }

  onTold(asker: Asker, told: string, slackMillis: number, error?: unknown): void {
    const { world } = this
    const run = this.runs[runOf(told)]
    world.log(asker.process.name, () => `is told ${told.slice(0, 60)}`)
    if (run?.id !== asker.id) return world.violate("an outcome is what the job produced", told)
    const isOwn = run.process === asker.process
    world.count(isOwn ? "outcomes of the same process" : "outcomes of another process")
    if (run.endedAt === undefined) return world.violate("R32: an outcome is one of a job that has ended", told)
    // Lost data can include a `forget`, and the time of one proves nothing after a clock has stood still or was
    // stepped.
    if (this.isSteppedAt > world.now && !this.suspended.has(asker.process.host)) this.forgets.onTold(asker, run)
    if (!run.isFailure) this.cancels.onSuccess(asker, run)
    this.privates.onTold(asker, run, error)
    this.cache.onTold(asker, run)
    const keepMillis = run.isFailure && !asker.acceptsFailure ? 0 : Math.min(asker.keepMillis, run.cachedMillis)
    if (keepMillis > 0) {
      // A backward clock step makes the outcome look younger by the size of the step.
      const age = asker.arrivedAt - (run.acceptedAt ?? Infinity) - world.server.backMillis
      if (age > keepMillis + slackMillis) world.violate("an outcome is not kept too long", `${age}: ${told}`)
      if (age > 0 && run.isFailure) world.count("cached failures")
      if (run.acceptedAt !== undefined && age > 0 && this.hasSoundClocks(asker.process, run.process)) {
        this.cache.onToldFromCache(asker, run, run.acceptedAt, keepMillis)
      }
      return
    }
    // The upper bound on the server's time does not hold after a clock has stood still or was stepped.
    if (!isOwn && (this.suspended.has(asker.process.host) || this.isSteppedAt < world.now)) return
    const openUntil = isOwn ? run.endedAt : run.acceptedAt ?? Infinity
    if (asker.arrivedAt > openUntil + 0.001) {
      world.violate("R32: nobody gets the outcome of before", `${asker.arrivedAt}, run ${run.name} until ${openUntil}`)
    }
  }

  /** Whether these processes can relate their own time to the server's. */
  hasSoundClocks(...processes: ReadonlyArray<Process>): boolean {
    return this.isSteppedAt > this.world.now && !processes.some(({ host }) => this.suspended.has(host))
  }

  // -------------------------------------------------------------------------------------------------- after each step

  afterStep(): void {
    const { now } = this.world
    this.noteAbandoned()
    this.limits.afterStep()
    this.forgets.afterStep()
    for (const { flights, process } of this.world.members) {
      if (process.state !== "running" || flights === undefined) continue
      for (const flight of flights.live) {
        const { state } = flight
        // A private run has no lease, and its state says nothing about the shared run of its id.
        if (typeof flight.key === "object") continue
        if (state._tag !== "Leading" && state._tag !== "Stopping") continue
        const run = [...this.running].find((one) => one.process === process && one.id === flight.id && !one.isPrivate)
        if (state.lease) this.checkLease(flight.id, process, state.lease)
        if (run?.token) this.checkState(run.token, state, flights.closed)
      }
    }
    for (const run of this.running) this.checkRenewed(run)
    if (now < this.lookAt) return
    this.lookAt = now + lookEveryMillis
    this.checkWanted()
  }

  private checkLease(id: string, process: Process, { deadline, token }: LeaderLease): void {
    const { server } = this.world
    const known = this.tokens.get(token)
    if (known === undefined) return
    known.deadline = Math.max(known.deadline, deadline.at)
    const now = process.now()
    if (deadline.at <= now || known.tainted || known.isCancelled) return
    const endsAt = this.world.now + (deadline.at - now) / process.rate
    const leader = server.backend.flight(id)?.leader
    if (leader?.token !== token || leader.ends < endsAt + server.offsetMillis) {
      this.world.violate("S3: a lease ends for its leader before it ends at the server", token)
    }
  }

  private checkStopNow(token: Token): void {
    const flights = this.world.members.find(({ process }) => process === token.process)?.flights
    if (flights === undefined || token.run === undefined || !this.running.has(token.run)) return
    for (const { id, key, state } of flights.live) {
      if (typeof key === "object") continue
      if (id === token.id && state._tag === "Stopping") this.checkState(token, state, flights.closed)
    }
  }

  private checkState(token: Token, state: Leading | Stopping, closed: boolean): void {
    const name = `run ${token.run?.name} of ${token.id}`
    if (state._tag === "Leading") {
      if (token.lost) this.world.violate("R13: who is told that it does not lead stops", name)
    } else if (!token.stopping) {
      token.stopping = true
      this.world.count("jobs stopped")
      if (state.lease === undefined || closed || token.followers === 0) return
      const work = token.run?.work
      if (work && hasReached(work, work.cancelFrom)) this.world.count("refreshes cancelled while others follow")
      else this.world.violate("R35: a job that others follow goes on", name)
    }
  }

  /** Checks that a lease expires only because it could not be renewed, never because the leader stopped trying. */
  private checkRenewed({ name, process, token }: Run): void {
    if (process.state !== "running" || token === undefined || token.lost || process.now() < token.deadline) return
    if (token.askedAt > token.renewedAt || token.pausedMillis !== process.pausedMillis) return
    if (token.deadline > -Infinity) {
      this.world.violate("R31: a lease is renewed until its job has ended", `run ${name}`)
    }
  }

  private checkWanted(): void {
    // A backward clock step keeps dead followers registered longer, by the size of the step.
    const { now, server: { backMillis } } = this.world
    const wanted = new Set([...this.askers].filter(({ process }) => process.state !== "dead").map(({ id }) => id))
    for (const run of this.running) {
      if (run.process.state !== "running" || wanted.has(run.id)) run.unwantedSince = undefined
      else run.unwantedSince ??= now
      if (now - (run.unwantedSince ?? now) > unwantedMillisMax(this.world, this.leaseMillisMax) + backMillis) {
        this.world.violate("a job that nobody wants stops", `run ${run.name} of ${run.id}`)
      }
    }
  }

  /** Checks that every caller settles in time. Valid only while there are no faults. */
  checkIdle(healedAt: number): void {
    this.forgets.checkIdle(healedAt)
    const { now, server: { backMillis } } = this.world
    const millisMax = settleMillisMax(this.world, this.leaseMillisMax) + backMillis
    for (const { arrivedAt, id, process } of this.askers) {
      if (process.state === "running" && now - Math.max(arrivedAt, healedAt) > millisMax) {
        this.world.violate("every caller of a flight settles", `${process.name} waits for ${id} since ${arrivedAt}`)
      }
    }
  }
}
