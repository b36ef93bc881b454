/**
 * What this process knows about one server, and so how much of its grace is left (R42, restart grace). It counts by its
 * own monotonic clock, because that of the server can step.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { messageOf } from "../../diagnostics/foreignErrors.js"
import { logWarning } from "../../diagnostics/log.js"
import { stacklessError } from "../../port/errors.js"
import type { Target } from "../../port/store.js"
import { notePollMillis, noteSlotsMax } from "../../timing/limits.js"
import { isRedirection, isRetryableInCluster } from "../connection/failure.js"
import * as Lua from "../lua/generated.js"
import type { Sender } from "../sending/sender.js"
import type { Grace } from "./grace.js"

export interface Options {
  readonly sender: Pick<Sender, "send">
  /** The key of the note on the sender's server, or `undefined` while there is no such server. */
  readonly noteKey: (skippedSlots: number) => string | undefined
  /** False if the server has not said who it is. It may then be a proxy, whose shards all differ from the watched one. */
  readonly isIdentified: () => boolean
  /** Only with a caller's cluster client, whose scripts follow a slot to other servers. */
  readonly hasSlotOf?: ((target: Target) => boolean) | undefined
}

/** Tells the servers that this process has watched apart. */
export type Identity = Pick<Lua.Age, "createdAt" | "former" | "history" | "node" | "replacedAt" | "run">

const unknown: Identity = { run: "", former: "", history: "", node: "", createdAt: "", replacedAt: 0 }

const foreign = "it holds another program's data. Use another `prefix`, or remove the key"

const unidentified = "`graceAfterRestart` cannot tell when this server restarts, because its `INFO` has no `run_id`. " +
  "Use a server that reports one, such as Redis or Valkey, or remove the option. A quorum always needs such servers"

const refused = (message: string): BackendError =>
  new BackendError({ operation: "acquire", reason: "Refused", outcome: "NotApplied", cause: stacklessError(message) })

const unusableNote = (noteKey: string, why: string): BackendError =>
  refused(`\`graceAfterRestart\` cannot use the Redis key "${noteKey}": ${why}`)

export class Watch {
  /** The same object for as long as it is the same server. */
  server = unknown
  /** Why the server cannot be watched, until someone fixes that. */
  refusal: BackendError | undefined
  /** Local times: of the last answer, since when the server was watched, and when it has replaced another. */
  #polledAt = 0
  #watchedSince = 0
  #replacedAt = -Infinity
  /** When a lock last made it poll. A process that takes none leaves no note. */
  #usedAt = -Infinity
  /** Counted, because under a test's clock two answers have the same time. */
  #answers = 0
  /** Opens when the poll that is under way has ended. */
  #polling: Latch.Latch | undefined
  /** Whether scripts meet other servers at this address than the polls, so that a grace would never end. */
  #hasShards = false
  /** Whether `refusal` concerns only the polls. A server that refuses all scripts for a while must keep its grace. */
  #refusesOnlyPolls = false
  /** How many slots have redirected a poll. A move can take long, so the note uses another slot meanwhile. */
  #skipped = 0
  /** Whether the last poll that has ended was redirected. */
  #wasRedirected = false
  #logged = unknown
  #notedMillis = 0

  constructor(readonly grace: Grace, private readonly options: Options) {
    grace.watches.add(this)
    // Otherwise the first poll follows the handshake.
    if (grace.appliesTo !== "Replacing" || options.hasSlotOf !== undefined) grace.pollIn(0)
  }

  get isKnown(): boolean {
    return this.server !== unknown
  }

  get hasServer(): boolean {
    return this.options.noteKey(0) !== undefined
  }

  /** A default must not stop the locks on a server that cannot be watched. */
  get #isExempt(): boolean {
    const { appliesTo, isSkipped } = this.grace
    return appliesTo === "Replacing" &&
      (isSkipped || this.#hasShards || this.#refusesOnlyPolls || !this.options.isIdentified())
  }

  /** Otherwise the processes that take locks may have turned the grace off, and a report of it would mislead. */
  get concernsAnybody(): boolean {
    return this.grace.appliesTo !== "Replacing" || this.#usedAt > -Infinity || this.#notedMillis > 0
  }

  /** A process that takes no locks, such as `dlock release`, has no `ttl` to go by, but can still cause a grant. */
  get #millis(): number {
    const { appliesTo, millis } = this.grace
    return appliesTo === "Replacing" && this.#usedAt === -Infinity && this.#notedMillis || millis
  }

  /** Negative once the grace is over. An unknown server may have all of it left. */
  graceLeft(): number {
    const { grace } = this
    if (this.#isExempt) return 0
    if (!this.isKnown) return this.#millis
    const since = grace.appliesTo === "Replacing" ? this.#replacedAt : this.#watchedSince
    return since === -Infinity ? 0 : this.#millis - Math.floor(grace.now() - since)
  }

  /** Tells a script how much of the grace is over, in the form that grace.lua reads. */
  addTo(keys: Array<string>, args: Array<string | number>): void {
    if (this.#isExempt) return
    const [{ appliesTo }, { createdAt, former, history, run }, millis] = [this.grace, this.server, this.#millis]
    if (appliesTo === "Emptied") {
      keys.push(defined(this.options.noteKey(this.#skipped), "a server of a quorum has a note"))
    }
    const over = millis - this.graceLeft()
    args.push(`grace ${millis} ${over} ${run} ${former} ${history} ${appliesTo === "Emptied" ? createdAt : ""}`)
  }

  /**
   * During a grace it polls often, so that processes that run for less than a whole one can share their times too. After
   * it, polls restore a note that was lost. By default only the use of locks makes it poll then.
   */
  pollsIn(): number | undefined {
    const { appliesTo, millis } = this.grace
    if (this.isKnown && !this.hasServer) return undefined
    const [left, isOnDemand] = [this.hasServer ? this.graceLeft() : 0, appliesTo === "Replacing"]
    if (left > 0 && (this.isKnown || !isOnDemand)) return Math.min(left, Math.max(100, millis / 10))
    return isOnDemand ? Infinity : Math.max(1_000, millis)
  }

  onChange(): void {
    this.#hasShards = false
    this.#skipped = 0
  }

  /** Call it before each request about a lock. The first one waits for `TIME`, and this poll is answered before that. */
  onUse(): void {
    const now = this.grace.now()
    if (now < this.#usedAt + notePollMillis) return
    this.#usedAt = now
    // A cancelled move changes no map, and new processes look in the first slot.
    this.#skipped = 0
    this.grace.fork(this.#pollAnySlot())
  }

  /** Waits for what a new connection or a first use has asked. */
  readonly settled: Effect.Effect<unknown> = Effect.suspend(() =>
    this.isKnown || this.#isExempt ? this.#polling?.await ?? Effect.void : this.poll
  )

  /** Finds out why a script has not recognized `expected`. Afterwards `graceLeft` says whether that matters. */
  investigate(expected: Identity, target: Target): Effect.Effect<void> {
    const { hasSlotOf } = this.options
    return Effect.flatMap(this.#polling?.await ?? Effect.void, () => {
      if (this.server !== expected) return Effect.void
      const [before, refusal] = [this.#answers, this.refusal]
      return Effect.map(this.#pollAnySlot(), () => {
        const isConfirmed = this.server === expected && this.#answers > before
        this.#refusesOnlyPolls ||= this.refusal !== undefined && this.refusal !== refusal
        this.#hasShards ||= isConfirmed && hasSlotOf?.(target) !== false
      })
    })
  }

  /** Whether the next script about the target will differ from one that has not recognized `expected`. */
  explains(expected: Identity, target: Target): boolean {
    return this.server !== expected || this.#isExempt || this.options.hasSlotOf?.(target) === false
  }

  /** Logs a grace that nobody has asked for, once, in a process that it concerns. */
  readonly log: Effect.Effect<void> = Effect.suspend(() => {
    const left = this.graceLeft()
    const concerns = this.grace.appliesTo === "Replacing" && this.#usedAt > -Infinity
    if (!concerns || left <= 0 || !this.isKnown || this.#logged === this.server) return Effect.void
    this.#logged = this.server
    return logWarning(
      `Redis has restarted or failed over, and grants no new locks for another ${Math.ceil(left / 1_000)} s. ` +
        "If it has lost writes, a cron job can repeat a finished tick or skip one"
    )
  })

  /** Joins the poll that is under way, if any. It runs in the background, so an interruption does not end it. */
  readonly poll: Effect.Effect<void> = Effect.suspend(() => {
    const noteKey = this.options.noteKey(this.#skipped)
    if (this.#polling !== undefined || noteKey === undefined) return this.#polling?.await ?? Effect.void
    const polling = this.#polling = Latch.makeUnsafe(false)
    const sent = this.options.sender.send({
      script: Lua.age,
      input: () => this.#input(noteKey),
      // It takes effect as the reply arrives, and not when this fiber resumes: the first calls are sent in between.
      read: (answer: Lua.Age | Lua.Foreign | Lua.Unidentified) => {
        if (answer._tag === "Age") this.#learn(answer)
        else this.refusal = answer._tag === "Foreign" ? unusableNote(noteKey, foreign) : refused(unidentified)
        this.#refusesOnlyPolls = answer._tag !== "Age"
        this.#wasRedirected = false
        return this.log
      }
    })
    // A transient failure affects other commands too, so callers see it there.
    const onFailure = (error: BackendError): void => {
      this.#wasRedirected = isRedirection(error)
      if (this.#wasRedirected) this.#skipped++
      if (error.reason === "Refused" && !isRetryableInCluster(error)) {
        this.refusal = unusableNote(noteKey, messageOf(error.cause))
      }
    }
    const end = Effect.sync(() => {
      this.#polling = undefined
      Latch.openUnsafe(polling)
    })
    this.grace.fork(Effect.ensuring(Effect.match(sent, { onFailure, onSuccess: () => {} }), end))
    return polling.await
  })

  /** A poll that is under way may have been sent too early. */
  get #pollAgain(): Effect.Effect<void> {
    return Effect.suspend(() => Effect.andThen(this.#polling?.await ?? Effect.void, this.poll))
  }

  /** A caller may wait for this, so a redirected poll goes on to another slot without a pause. */
  #pollAnySlot(attempts = noteSlotsMax): Effect.Effect<void> {
    return Effect.flatMap(
      this.#pollAgain,
      () => this.#wasRedirected && attempts > 1 ? this.#pollAnySlot(attempts - 1) : Effect.void
    )
  }

  #input(noteKey: string): Lua.AgeInput {
    const [{ appliesTo }, now] = [this.grace, this.grace.now()]
    const since = (at: number) => this.isKnown ? Math.floor(now - at) : 0
    const times = { watchedMillis: since(this.#watchedSince), unseenMillis: since(this.#polledAt) }
    return {
      keys: [noteKey],
      known: { ...this.server, ...times, mayMove: this.options.hasSlotOf !== undefined },
      losesWithData: appliesTo === "Emptied",
      expires: appliesTo === "Replacing",
      isReadOnly: appliesTo === "Replacing" && this.#usedAt === -Infinity,
      graceMillis: this.grace.millis
    }
  }

  #learn(age: Lua.Age): void {
    const { createdAt, former, history, node, replacedAt, replacedMillis, run, watchedMillis } = age
    // A server that has lost its note gets it back only when a process takes a lock.
    this.#notedMillis = age.graceMillis || this.#notedMillis
    const { grace, server } = this
    const now = this.#polledAt = grace.now()
    const isSame = run === server.run && former === server.former &&
      (createdAt === server.createdAt || grace.appliesTo !== "Emptied")
    this.refusal = undefined
    this.#answers++
    // The reply dates from when the poll was sent, and this process has continued to watch the server since.
    this.#watchedSince = Math.min(now - watchedMillis, isSame ? this.#watchedSince : Infinity)
    if (!isSame || server.replacedAt === 0) this.#replacedAt = replacedAt === 0 ? -Infinity : now - replacedMillis
    this.server = Object.assign(isSame ? server : {}, { run, former, history, node, createdAt, replacedAt })
    grace.pollIn(this.pollsIn() ?? Infinity)
  }
}
