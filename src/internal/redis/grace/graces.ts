/**
 * Runs the grace machine (graceMachine.ts) for each server of a layer: sends its polls, keeps its timer, and writes its
 * log lines (R42, restart grace).
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { messageOf } from "../../diagnostics/foreignErrors.js"
import { logWarning } from "../../diagnostics/log.js"
import type { Target } from "../../port/store.js"
import type { Fork } from "../../runtime/fibers.js"
import { makeFork } from "../../runtime/fibers.js"
import type { Alarm } from "../../timing/alarm.js"
import { makeAlarm } from "../../timing/alarm.js"
import { monotonic } from "../../timing/clock.js"
import { isRedirection, isRetryableInCluster } from "../connection/classify.js"
import type { Topology } from "../driver/slots.js"
import * as Lua from "../lua/generated.js"
import type { Sender } from "../sending/sender.js"
import * as Machine from "./graceMachine.js"

const policies = {
  /** The default. */
  Replacing: { trusts: true, losesWithData: false },
  /** A duration. */
  Unwatched: { trusts: false, losesWithData: false },
  /** A quorum. */
  Emptied: { trusts: false, losesWithData: true }
}

export interface Options {
  /** How long a server grants nothing new. Defaults to no grace. */
  readonly graceMillis?: number | undefined
  /** Which servers have a grace. Defaults to `"Unwatched"`. */
  readonly graceFor?: keyof typeof policies | undefined
  /** False under a test's clock, where no grace would end. Defaults to true. */
  readonly isClockRunning?: Effect.Effect<boolean> | undefined
}

export interface Place {
  /** The address of a cluster's primary. Absent for any other server, whose note has only one possible key. */
  readonly name?: string | undefined
  readonly sender: Pick<Sender, "send">
  /** The key of the note, or `undefined` while the server has no slots. */
  readonly noteKey: (skippedSlots: number) => string | undefined
  /** False once a caller's cluster client has followed the target's slot to another server. */
  readonly hasSlotOf: (target: Target) => boolean
  /** Reloads the map. In an idle process, a redirected poll is usually the first sign that a cluster has failed over. */
  readonly onRedirected?: (() => void) | undefined
}

const unidentified = "its `INFO` has no `run_id`. Use a server that reports one, such as Redis or Valkey"

const blindness = {
  NoIdentity:
    "`INFO` is forbidden, or has no `run_id`. Allow it, on a server that reports one, such as Redis or Valkey",
  Shards: "scripts reach several servers through its address, as behind a proxy, or while a slot is moving",
  ClockStands: "the clock stands still, as under `TestClock` or fake timers"
}

const clockStands =
  "Redis has restarted or failed over, but the clock stands still, as under `TestClock` or fake timers. " +
  "So the grace period would never end, and is skipped. In tests, set `graceAfterRestart: 0`"

const noGrace = (why: string): string =>
  `A restart or a failover of Redis can give a lock a second holder. The server has no grace period, because ${why}. ` +
  "To accept that, set `graceAfterRestart: 0`"

const graceBegins = (millis: number): string =>
  `Redis has restarted or failed over, and grants no new locks for another ${Math.ceil(millis / 1_000)} s. ` +
  "If it has lost writes, a cron job can repeat a finished tick or skip one"

/** The grace of one server. */
export class Grace {
  state: Machine.State
  /** Closed while a poll is under way. */
  readonly #settled = Latch.makeUnsafe(true)

  constructor(readonly all: Graces, readonly place: Place) {
    this.state = Machine.initial(all.policy)
    all.alarm?.notLaterThan(this.state.pollAt)
  }

  /** Why the server has no grace, although nobody has turned it off. */
  get whyNone(): string | undefined {
    const { all: { policy }, state, state: { blind } } = this
    if (blind && blind !== "NoNote") return blindness[blind]
    // A monitor may have fewer permissions than the processes that take locks.
    return policy.trusts && Machine.isUsed(state) ? state.refusal : undefined
  }

  apply(input: Machine.Input, now = this.all.now()): void {
    const { all, state: before } = this
    const [state, actions] = Machine.step(all.policy, before, input, now)
    this.state = state
    if (state.pollAt < before.pollAt || actions.includes("Settle")) all.alarm?.notLaterThan(state.pollAt)
    // In a cluster, "Shards" usually ends with the move of a slot, so the warning waits for the next renewal of the note.
    const mayPass = state.blind === "Shards" && this.place.name !== undefined && state.usedAt === before.usedAt
    if (state.blind && state.blind !== "ClockStands" && Machine.isUsed(state) && !mayPass) all.warnOfNoGrace(this)
    for (const action of actions) {
      if (action === "Warn") all.fork(logWarning(graceBegins(Machine.millisLeft(all.policy, state, now))))
      else if (action === "Settle") Latch.openUnsafe(this.#settled)
      else this.#poll()
    }
  }

  /** Tells a script about the grace. In a quorum, the script reads the note too. */
  addTo(keys: Array<string>, args: Array<string | number>): void {
    const { all: { now, policy }, place } = this
    const argument = Machine.argument(policy, this.state, now())
    if (argument !== undefined) args.push(argument)
    if (policy.losesWithData) keys.push(defined(place.noteKey(0), "a server of a quorum has a note"))
  }

  /** Waits until no poll is under way, or the layer closes. */
  readonly settled: Effect.Effect<unknown> = Effect.suspend(() =>
    this.state.poll === "None"
      ? Effect.void
      : Effect.raceFirst(Effect.interruptible(this.#settled.await), Effect.interruptible(this.all.closed.await))
  )

  #poll(): void {
    const { all, place: { name, noteKey, onRedirected, sender } } = this
    const key = noteKey(this.state.skippedSlots)
    if (key === undefined) return this.apply({ _tag: "Unanswered" })
    Latch.closeUnsafe(this.#settled)
    const foreign = `the Redis key "${key}" holds another program's data. Use another \`prefix\`, or remove the key`
    const sent = sender.send({
      script: Lua.age,
      input: (): Lua.AgeInput => ({ keys: [key], ...Machine.pollInput(all.policy, this.state, all.now()) }),
      // It takes effect as the reply arrives, and not when this fiber resumes: the first calls are sent in between.
      read: (answer: Lua.Age | Lua.Foreign | Lua.Unidentified | Lua.Replica) => {
        if (answer._tag === "Age") this.apply(answer)
        else if (answer._tag === "Replica") this.apply({ _tag: "Unanswered" })
        else this.apply({ _tag: "Unusable", why: answer._tag === "Foreign" ? foreign : unidentified })
        return Effect.void
      }
    })
    let failure: Machine.Input = { _tag: "Unanswered" }
    const onError = (error: BackendError): Effect.Effect<void> =>
      Effect.sync(() => {
        // A URL can name one shard of a cluster, which redirects the note's only key for good.
        if (isRedirection(error) && name !== undefined) {
          failure = { _tag: "Redirected" }
          onRedirected?.()
        } else if (isRedirection(error) || error.reason === "Refused" && !isRetryableInCluster(error)) {
          failure = { _tag: "Refused", why: `Redis refuses the script for the key "${key}": ${messageOf(error.cause)}` }
        }
      })
    const ended = Effect.onError(Effect.tapError(sent, onError), () => Effect.sync(() => this.apply(failure)))
    all.fork(Effect.catch(ended, () => Effect.void))
  }
}

/** The graces of all servers that one layer is connected to. */
export class Graces {
  alarm: Alarm | undefined
  readonly closed = Latch.makeUnsafe(false)
  readonly #byName = new Map<string | undefined, Grace>()
  /** The last owner of each slot, also while it has none. */
  #owners: Topology["owners"] = []
  #hasWarned = false

  constructor(
    readonly policy: Machine.Policy,
    readonly now: () => number,
    readonly fork: Fork,
    private readonly isClockRunning: Effect.Effect<boolean>
  ) {}

  add(place: Place): Grace {
    const [grace, former] = [new Grace(this, place), this.#byName.get(place.name)?.state]
    this.#byName.set(place.name, grace)
    if (former?.server) grace.apply({ _tag: "Succeeded", former })
    return grace
  }

  /** Call it with each map of a cluster, once all of its primaries were added. */
  onSlots(owners: Topology["owners"]): void {
    const before = this.#owners
    const after = this.#owners = Array.from(owners, (owner, slot) => owner ?? before[slot])
    const [were, are] = [new Set(before), new Set(after)]
    // A primary that gets its first slots from one that has none left has taken its place.
    const predecessors = new Map(before.flatMap((name, slot) => are.has(name) ? [] : [[after[slot], name] as const]))
    for (const [name, predecessor] of predecessors) {
      const former = this.#byName.get(predecessor)?.state
      if (former && !were.has(name)) this.#byName.get(name)?.apply({ _tag: "Succeeded", former })
    }
    const hasMoved = after.some((owner, slot) => owner !== before[slot])
    for (const [name, grace] of this.#byName) {
      if (!are.has(name)) this.#byName.delete(name)
      else if (hasMoved) grace.apply({ _tag: "SlotsMoved" })
    }
  }

  /** A caller's cluster client reports no new connections, only those that have ended. */
  onDisconnect(name: string): void {
    this.#byName.get(name)?.apply({ _tag: "Connected", isIdentified: true })
  }

  /** Returns when to tick again. */
  tick(): number {
    for (const grace of this.#byName.values()) grace.apply({ _tag: "Tick" })
    return Math.min(...this.#byName.values().map(({ state }) => state.pollAt))
  }

  warnOfNoGrace({ whyNone }: Grace): void {
    if (this.#hasWarned || whyNone === undefined) return
    this.#hasWarned = true
    this.fork(logWarning(noGrace(whyNone)))
  }

  /** Run it before a call waits for a grace that nobody has asked for. */
  readonly skipIfClockStands: Effect.Effect<void> = Effect.suspend(() =>
    Effect.flatMap(this.isClockRunning, (isRunning) => {
      const graces = isRunning ? [] : [...this.#byName.values().filter(({ state }) => !state.blind)]
      for (const grace of graces) grace.apply({ _tag: "ClockStands" })
      return graces.length > 0 ? logWarning(clockStands) : Effect.void
    })
  )
}

/** Returns `undefined` without `graceMillis`. */
export const make = (
  { graceFor = "Unwatched", graceMillis, isClockRunning = Effect.succeed(true) }: Options
): Effect.Effect<Graces | undefined, never, Scope.Scope> =>
  Effect.gen(function*() {
    if (graceMillis === undefined) return undefined
    const clock = yield* Effect.clockWith(Effect.succeed)
    const policy = { ...policies[graceFor], millis: Machine.withDrift(graceMillis) }
    const graces = new Graces(policy, () => monotonic(clock), yield* makeFork, isClockRunning)
    graces.alarm = yield* makeAlarm(() => graces.tick())
    yield* Effect.addFinalizer(() => graces.closed.open)
    return graces
  })
