/**
 * Collects the requests of one turn of the event loop, and sends them as one call (R51): those for locks to run.lua,
 * and those for flights to runFlights.lua. Each request has its own answer and its own failure. A request that is alone
 * is not held up, and may use its operation's own script.
 *
 * An answer resumes its caller at once. The caller's next request goes into the next call.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { BackendError } from "../../DlockError.js"
import { groupBy, parseJson } from "../helpers.js"
import { hashTagOf } from "../port/key.js"
import type { Failure } from "./connection/failure.js"
import * as Failures from "./connection/failure.js"
import type { Link } from "./connection/link.js"
import * as Lua from "./lua/generated.js"
import { readOrDie, refusal, toWhole } from "./script.js"
import type { Runner, Script, ScriptCall, ScriptReply } from "./script.js"

/**
 * R22: the largest number of requests in one call. Requests for locks that are held or have a queue take several times
 * as long as others. Here and below, a request for several locks counts once for each.
 */
const freeMax = 32
export const contendedMax = 8

/** Fewer requests than this are not split into two calls. */
const splitMin = 4

/**
 * run.lua is a tenth faster than a request's own script if the lock is free, and slower otherwise. So a few requests
 * try it when their own scripts were used this often since a shared call last found contention.
 */
const unsharedMax = 32

/** The keys and arguments of one call, in the format that run.lua and runFlights.lua read. */
export class Batch {
  readonly keys: Array<string> = []
  readonly args: Array<string | number>
  /** The last group of requests: what they share, their tokens, and the index of their number in `args`. */
  private name = ""
  private terms: ReadonlyArray<string | number> = []
  private tokens = ""
  private count = 0
  private at = 0

  /** `head` has the first arguments, which describe the process. The server's clock shows `serverMillis` at most. */
  constructor(head: ReadonlyArray<string>, readonly serverMillis: number) {
    this.args = [...head]
  }

  add(name: string, keys: ReadonlyArray<string>, token: string, terms: ReadonlyArray<string | number>): void {
    const { args } = this
    for (const key of keys) this.keys.push(key)
    if (!this.isLike(name, token, terms)) {
      this.name = name
      this.terms = terms
      this.tokens = ""
      this.count = 0
      this.at = args.length + 1
      args.push(name, 0, "", ...terms)
    }
    args[this.at] = ++this.count
    args[this.at + 1] = this.tokens += token
  }

  private isLike(name: string, token: string, terms: ReadonlyArray<string | number>): boolean {
    for (let i = 0; i < terms.length; i++) if (terms[i] !== this.terms[i]) return false
    return name === this.name && this.tokens.length === token.length * this.count
  }
}

/** The same script with a batch as its input. */
const takingBatches = (script: Script<never, unknown>): Script<Batch, unknown> => ({
  name: script.name,
  sha: script.sha,
  // Reads the text only when it must be sent.
  get lua() {
    return script.lua
  },
  keys: ({ keys }) => keys,
  args: ({ args }) => args,
  decode: script.decode,
  locate: script.locate
})

export const run = takingBatches(Lua.run)

export const runFlights = takingBatches(Lua.runFlights)

export type ReplyOf<S> = S extends Script<never, infer Reply> ? Reply : never

/** What a request sends, and how to read its reply. One object serves all its sendings. */
export interface Call<In, Reply, A> {
  /** Whether to wait for a connection that is known to be away. Defaults to true. */
  readonly waitsForConnection?: boolean
  /** Checked after `onStart`, and before each later step (R47). Defaults to true. */
  isWanted?(): boolean
  /** Called once, when the request starts. */
  onStart?(): void
  /** Called for each sending. */
  input(): In
  read(reply: Reply): Effect.Effect<A, BackendError>
}

const isWanted = (call: Call<unknown, never, unknown>): boolean => call.isWanted?.() ?? true

/** How a request becomes a part of a batch. */
export interface Form<A> {
  /** Its Redis keys. Those of one lock or flight are in one slot. */
  keys(): ReadonlyArray<string>
  /** The number of its locks. Defaults to 1. */
  readonly size?: number
  /** Called for each sending. Adds to the batch as its last step, so that a defect leaves nothing there. */
  write(batch: Batch): void
  /** Reads the answer 1. For locks, `micros` is the server's time. */
  readUsual(micros: number): Effect.Effect<A, BackendError>
  /** R22: the largest number of such requests in one call, if that is always small. */
  readonly max?: number
}

const sizeOf = (form: Form<unknown> | undefined): number => form?.size ?? 1

/** A request, whatever its script is. */
interface Item {
  /** The name of the script. */
  readonly name: string
  /** The largest number of requests in a call with this one. */
  readonly max: number
  readonly size: number
  /** Whether to wait for a connection that is known to be away. */
  readonly waitsForConnection: boolean
  readonly hashTag: string
  readonly isWanted: () => boolean
  readonly sendAlone: () => void
  /** R47: sends it again, in a call of its own. */
  readonly sendUnlessGivenUp: () => void
  /** Returns false after a defect, which fails this request alone. */
  readonly write: (batch: Batch) => boolean
  /** Resumes the caller with its answer in the reply to a shared call. `micros` is the server's time. */
  readonly deliver: (answer: unknown, micros: number) => void
  readonly fail: (failure: Failure) => void
}

export interface Options {
  readonly link: Link
  readonly runner: Runner
  /** The first arguments of each call, which describe the process. */
  readonly head: ReadonlyArray<string>
  readonly script: Script<Batch, unknown>
  readonly soon: Soon
  /** Whether the server is known to require that all keys of a call are in one slot. */
  readonly needsOneSlot: boolean
  /** Whether the client writes its commands only after the current turn. */
  readonly writesLate: boolean
}

/** Schedules a function. */
export interface Soon {
  /** Runs the function as soon as the current code has ended. */
  readonly next: (run: () => void) => void
  /** Runs the function after the current turn of the event loop. */
  readonly afterTurn: (run: () => void) => void
}

const resolved = Promise.resolve()

// `queueMicrotask` would create an async resource for each call.
export const soon: Soon = { next: (run) => void resolved.then(run), afterTurn: setImmediate }

/** Sends a request, together with others if there is an outbox and the request has a `form`. */
export const send = <In, Reply extends ScriptReply, A>(
  { outbox, runner }: { readonly outbox?: Outbox | undefined; readonly runner: Pick<Runner, "run"> },
  script: Script<In, Reply>,
  call: Call<In, Reply, A>,
  form?: Form<A>
): Effect.Effect<A, BackendError> =>
  outbox === undefined
    ? Effect.suspend(() => {
      call.onStart?.()
      if (!isWanted(call)) return givenUp(script)
      const options = { waitsForConnection: call.waitsForConnection, isWanted: () => isWanted(call) }
      return runner.run(script, () => call.input(), (reply) => call.read(reply), options)
    })
    // eslint-disable-next-line no-restricted-syntax -- The request calls `apart` itself, which saves two closures.
    : Effect.callback((resume) => outbox.start(script, form, call, resume))

const givenUp = ({ name }: Script<never, unknown>): Effect.Effect<never, BackendError> =>
  Effect.fail(new BackendError({ operation: name, ...Failures.givenUp }))

/**
 * Why a request that creates a token is sent: for the first time, after the process has asked for the server's time, or
 * after the answer "late" (R3). The token can leave before a later step.
 */
export type Step = "First" | "AfterTime" | "AfterLate"

export class Outbox {
  private items: Array<Item> = []
  private size = 0
  /** The number of requests that were sent and have no answer yet. */
  private underWay = 0
  /** That number when the last call was sent. Effect 3 resumes callers only after it has read several answers. */
  private busy = 0
  /**
   * Whether a call was sent since the last one ended. Effect runs fibers one after the other in a turn of the event
   * loop, so more requests may follow.
   */
  private hasSent = false
  /** Whether the client has a shared call that it will write after the current turn. */
  private isUnwritten = false
  /** Whether the last shared call found a lock that was held or had a queue, or returned a payload. */
  private isContended = false
  /** How often there were too few requests for a shared call since the last contention. */
  private unshared = 0
  /** The largest number of requests in each of the next calls. */
  private max = contendedMax
  /** The next call is sent as soon as it has this many requests, or at the end of the turn. */
  private enough = contendedMax

  private needsOneSlot: boolean
  private readonly isForLocks: boolean

  constructor(readonly options: Options) {
    this.needsOneSlot = options.needsOneSlot
    this.isForLocks = options.script.name === run.name
    options.link.beforeSend.push(this.flush)
  }

  start<In, Reply extends ScriptReply, A>(
    script: Script<In, Reply>,
    form: Form<A> | undefined,
    call: Call<In, Reply, A>,
    resume: (answer: Effect.Effect<A, BackendError>) => void
  ): void {
    call.onStart?.()
    if (!isWanted(call)) return resume(givenUp(script))
    // Several locks can have different hash tags, so the request would not stay in order with those for each lock.
    if (form !== undefined && (sizeOf(form) === 1 || !this.needsOneSlot)) {
      return this.add(new SharedRequest(this, script, call, resume, form))
    }
    // Earlier requests must arrive first.
    this.flush()
    new Request(this, script, call, resume, sizeOf(form)).sendAlone()
  }

  /** A call with this number of requests is sent. */
  onSend(size: number): void {
    this.underWay += size
  }

  /** That call has its answer, or has failed. */
  onEnd(size: number): void {
    this.underWay -= size
    this.hasSent = false
  }

  private add(item: Item): void {
    // One call either waits for a connection, or does not.
    if (this.items[0]?.waitsForConnection !== item.waitsForConnection || this.size + item.size > this.max) this.flush()
    const isFirst = this.items.push(item) === 1
    this.size += item.size
    // The next holder of a contended lock, or the callers of a flight, would wait for the rest of the current code.
    // Behind many other requests they wait anyway, and each answer would cause another call with a single request.
    const isUrgent = !this.hasSent && (this.isContended || !this.isForLocks) && this.underWay < contendedMax
    if (isUrgent || this.size >= Math.min(this.enough, item.max)) this.flush()
    else if (isFirst) this.options.soon[this.hasSent ? "afterTurn" : "next"](this.flush)
  }

  readonly flush = (): void => {
    const { items } = this
    if (items.length === 0) return
    this.items = []
    this.size = 0
    this.enough = this.max
    this.hasSent = true
    if (!this.needsOneSlot) return this.send(items)
    // The requests for one lock or flight have the same hash tag, so they stay in order.
    for (const some of groupBy(items, ({ hashTag }) => hashTag).values()) this.send(some)
  }

  private isWorthSharing(count: number): boolean {
    if (!this.isForLocks) return count > 1
    // The next holder of a contended lock would wait until Redis has run the whole call.
    return count >= (this.isContended ? splitMin : 2) || this.unshared++ >= unsharedMax
  }

  private send(all: Array<Item>): void {
    if (!this.isWorthSharing(all.length)) return all.forEach((item) => item.sendAlone())
    const { head, link, runner, script, soon, writesLate } = this.options
    let items = all
    let hasStarted = false
    const encode = (): ScriptCall => {
      // R47: a call that has waited for a connection, or is sent again, leaves out the requests that were given up.
      const unwanted = hasStarted ? items.filter((item) => !item.isWanted()) : []
      if (unwanted.length > 0) items = items.filter((item) => !unwanted.includes(item))
      // A caller that is resumed now could send a command ahead of this call.
      for (const item of unwanted) soon.next(() => item.fail(Failures.givenUp))
      const batch = new Batch(head, runner.serverMillis())
      const broken = items.filter((item) => !item.write(batch))
      if (broken.length > 0) items = items.filter((item) => !broken.includes(item))
      return [script.keys(batch), script.args(batch)]
    }
    const receive = (raw: unknown, sentAt: number) => this.read(items, raw, sentAt)
    let size = 0
    for (const item of all) size += item.size
    this.onSend(size)
    this.busy = this.underWay
    const onAnswer = (deliver: () => void): void => {
      // Redis can then run one half of the next requests while this process resumes the callers of the other.
      if (this.busy >= splitMin) this.enough = Math.min(this.max, Math.ceil(this.busy / 2))
      this.onEnd(size)
      deliver()
      // V8 may create this list in the old generation. The requests would then stay until its next full collection.
      all.length = 0
    }
    link.start(() => runner.evaluate(script, encode, receive), {
      waitsForConnection: all[0]?.waitsForConnection,
      isWanted: () => items.some((item) => item.isWanted()),
      // Redis should run the unwritten call while these callers continue, and not after that.
      onAnswer: (deliver) => this.isUnwritten ? soon.afterTurn(() => onAnswer(deliver)) : onAnswer(deliver),
      onFailure: (failure) => {
        this.onEnd(size)
        if (!Failures.mayBeForOneKey(failure)) return items.forEach((item) => item.fail(failure))
        this.needsOneSlot ||= Failures.needsOneSlot(failure)
        for (const item of items) item.sendUnlessGivenUp()
      }
    })
    hasStarted = true
    if (!writesLate || this.isUnwritten) return
    this.isUnwritten = true
    soon.afterTurn(() => this.isUnwritten = false)
  }

  /** Returns a function that delivers the answers. */
  private read(items: ReadonlyArray<Item>, raw: unknown, sentAt: number): () => void {
    const reply = readReply(raw, this.isForLocks)
    if (reply === undefined) return () => items.forEach((item) => item.fail(Failures.unreadable(item.name, raw)))
    const [serverMillis, micros, answers] = reply
    // Following a flight takes no longer than leading it. Only payloads do, and a reply with one is a list.
    this.isContended = this.isForLocks ? answers !== undefined : typeof raw !== "string"
    if (this.isContended) this.unshared = 0
    this.max = this.isContended ? contendedMax : freeMax
    this.options.runner.learn(serverMillis, sentAt, items)
    return () => items.forEach((item, i) => item.deliver(answers === undefined ? 1 : answers[i], micros))
  }
}

/** The answers are absent if all are 1. Returns `undefined` if the reply is unreadable. */
const readReply = (
  raw: unknown,
  isForLocks: boolean
): readonly [millis: number, micros: number, answers?: ReadonlyArray<unknown>] | undefined => {
  const time = typeof raw === "string" && raw.startsWith("[") ? undefined : toMicros(raw)
  if (time !== undefined) return [Math.floor(time / 1000), time]
  const reply = typeof raw === "string" ? Option.getOrUndefined(parseJson(raw)) : raw
  const answers = Array.isArray(reply) ? reply.at(-1) : undefined
  if (!Array.isArray(reply) || !Array.isArray(answers)) return undefined
  const millis = toWhole(reply[0])
  if (millis === undefined) return undefined
  // Only the reply for locks has the time in microseconds, which becomes the fence of a grant.
  const micros = isForLocks ? toMicros(reply[1]) : 1000 * millis
  return micros === undefined ? undefined : [millis, micros, answers]
}

/** A small number is no time, and must not count as a grant. */
const toMicros = (raw: unknown): number | undefined => {
  const micros = toWhole(raw)
  return micros !== undefined && micros >= 1e6 ? micros : undefined
}

/** A request that is sent with its own script. */
class Request<In, Reply extends ScriptReply, A> {
  constructor(
    readonly outbox: Outbox,
    readonly script: Script<In, Reply>,
    readonly call: Call<In, Reply, A>,
    private readonly onAnswer: (answer: Effect.Effect<A, BackendError>) => void,
    readonly size: number
  ) {}

  protected resume(answer: Effect.Effect<A, BackendError>): void {
    Edition.callIsolatingThrows(this.onAnswer, answer)
  }

  get name(): string {
    return this.script.name
  }

  get waitsForConnection(): boolean {
    return this.call.waitsForConnection ?? true
  }

  isWanted(): boolean {
    return isWanted(this.call)
  }

  sendAlone(): void {
    const { call, outbox, script } = this
    const { link, runner } = outbox.options
    outbox.onSend(this.size)
    link.start(() => runner.exchange(script, () => call.input(), (reply) => call.read(reply)), {
      waitsForConnection: this.waitsForConnection,
      isWanted: () => this.isWanted(),
      onAnswer: (answer) => {
        outbox.onEnd(this.size)
        this.resume(answer)
      },
      onFailure: (failure) => {
        outbox.onEnd(this.size)
        this.fail(failure)
      }
    })
  }

  fail(failure: Failure): void {
    this.resume(Effect.fail(new BackendError({ operation: this.name, ...failure })))
  }
}

/** A request that can also be a part of a batch. */
class SharedRequest<In, Reply extends ScriptReply, A> extends Request<In, Reply, A> implements Item {
  constructor(
    outbox: Outbox,
    script: Script<In, Reply>,
    call: Call<In, Reply, A>,
    onAnswer: (answer: Effect.Effect<A, BackendError>) => void,
    readonly form: Form<A>
  ) {
    super(outbox, script, call, onAnswer, sizeOf(form))
  }

  get max(): number {
    return this.form.max ?? freeMax
  }

  /** A request without keys fits into any slot. */
  get hashTag(): string {
    return hashTagOf(this.form.keys()[0] ?? "")
  }

  sendUnlessGivenUp(): void {
    if (this.isWanted()) this.sendAlone()
    else this.fail(Failures.givenUp)
  }

  write(batch: Batch): boolean {
    try {
      this.form.write(batch)
      return true
    } catch (defect) {
      // A caller that is resumed now could send a command ahead of this call.
      this.outbox.options.soon.next(() => this.resume(Effect.die(defect)))
      return false
    }
  }

  deliver(answer: unknown, micros: number): void {
    const { call, form, outbox, script } = this
    // A client with `stringNumbers` returns the numbers in a list as text.
    const number = toWhole(answer)
    if (number === 1) return this.resume(readOrDie((micros) => form.readUsual(micros), micros))
    if (number === 0) return this.sendUnlessGivenUp()
    if (typeof answer === "string") {
      return this.resume(Effect.fail(refusal({ name: script.name, locate: outbox.options.script.locate }, answer)))
    }
    const reply = script.decode(answer)
    if (Result.isFailure(reply)) this.fail(Failures.unreadable(script.name, answer))
    else this.resume(readOrDie((reply) => call.read(reply), reply.success))
  }
}
