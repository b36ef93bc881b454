/**
 * Collects the requests of one turn of the event loop, and sends them as one call (R51): those for locks to run.lua,
 * and those for flights to runFlights.lua. Each request has its own answer and its own failure. The first request of a
 * turn does not wait for the end of the turn. A request that is alone uses the script of its own operation.
 *
 * An answer resumes its caller at once. The caller's next request goes into the next call.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { BackendError } from "../../DlockError.js"
import { parseJson } from "../helpers.js"
import type { Failure } from "./connection/failure.js"
import * as Failures from "./connection/failure.js"
import type { Link } from "./connection/link.js"
import * as Lua from "./lua/generated.js"
import { evaluate, refusal } from "./script.js"
import type { Runner, RunOptions, Script, ScriptCall, ScriptReply } from "./script.js"

/**
 * R22: the largest number of requests in one call. Requests for locks that are held or have a queue take several times
 * as long as others.
 */
const freeMax = 32
const contendedMax = 8

/** After a call with fewer requests than this, the next requests are not split into two calls. */
const splitMin = 4

/** The keys and arguments of one call, in the format that run.lua and runFlights.lua read. */
export class Batch {
  readonly keys: Array<string> = []
  readonly args: Array<string | number>
  /** For the last group of requests: the terms that they share, and the index of their number in `args`. */
  private terms: ReadonlyArray<string | number> = []
  private at = 0

  /** `head` has the first arguments, which describe the process. */
  constructor(head: ReadonlyArray<string>) {
    this.args = [...head]
  }

  add(name: string, keys: ReadonlyArray<string>, token: string, terms: ReadonlyArray<string | number>): void {
    const { args, at } = this
    for (const key of keys) this.keys.push(key)
    const tokens = args[at + 1]
    const isSame = args[at - 1] === name && typeof tokens === "string" &&
      tokens.length === token.length * Number(args[at]) && terms.every((term, i) => term === this.terms[i])
    if (isSame) {
      args[at] = Number(args[at]) + 1
      args[at + 1] = tokens + token
    } else {
      this.terms = terms
      this.at = args.push(name, 1, token, ...terms) - terms.length - 2
    }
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
  readonly patient?: boolean
  /** Checked before each sending except the first (R47). Defaults to true. */
  isWanted?(): boolean
  /** Called for each sending. */
  input(): In
  read(reply: Reply): Effect.Effect<A, BackendError>
  /** The errors of the parts that failed. Defaults to none. */
  failuresIn?(reply: Reply): ReadonlyArray<string>
}

const runOptionsOf = <In, Reply>(call: Call<In, Reply, unknown>): RunOptions<Reply> => ({
  patient: call.patient,
  isWanted: () => call.isWanted?.() ?? true,
  failuresIn: (reply) => call.failuresIn?.(reply) ?? []
})

/** How a request becomes a part of a batch. */
export interface Form<In, Reply> {
  readonly write: (batch: Batch, input: In) => void
  /** The reply that the answer 1 stands for. */
  readonly usual: (input: In, serverMillis: number, micros: string) => Reply
  /** R22: the largest number of such requests in one call, if that is always small. */
  readonly max?: number
}

export const acquire: Form<Lua.AcquireInput, readonly [number, Lua.Granted]> = {
  write: (batch, input) => {
    const { claims: [claim], fence, livenessMillis, metadata, notAfter, subscribed, token, ttlMillis, wait } = input
    if (claim === undefined) return
    batch.add("acquire", claim.keys, token, [
      notAfter,
      Math.ceil(ttlMillis),
      Math.ceil(livenessMillis),
      wait ? 1 : 0,
      subscribed,
      metadata,
      Math.ceil(fence),
      Math.ceil(claim.permits),
      Math.ceil(claim.limit)
    ])
  },
  usual: ({ ttlMillis }, serverMillis, micros) => [
    serverMillis,
    { _tag: "Granted", remainingMillis: Math.ceil(ttlMillis), fences: [Number(micros)] }
  ]
}

const holder: ReadonlyArray<Lua.Holder> = [{ _tag: "Holder" }]

export const leave: Form<Lua.LeaveInput, readonly [number, ReadonlyArray<Lua.Holder>]> = {
  write: (batch, { items: [item], locks: [keys] }) => {
    if (item !== undefined && keys !== undefined) batch.add("leave", keys, item.token, [Math.ceil(item.time)])
  },
  usual: (_, serverMillis) => [serverMillis, holder]
}

export const join: Form<Lua.JoinInput, ReplyOf<typeof Lua.join>> = {
  write: (batch, { flight, gaveUp, keepMillis, notAfter, token, ttlMillis }) =>
    batch.add("join", flight, token, [notAfter, Math.ceil(ttlMillis), gaveUp, Math.ceil(keepMillis)]),
  usual: ({ ttlMillis }, serverMillis) => [
    serverMillis,
    { _tag: "Leads", remainingMillis: Math.ceil(ttlMillis), followers: 0 }
  ]
}

export const finish: Form<Lua.FinishInput, ReplyOf<typeof Lua.finish>> = {
  write: (batch, { flight, keepMillis, notAfter, payload, retentionMillis, token }) =>
    batch.add("finish", flight, token, [notAfter, Math.ceil(retentionMillis), Math.ceil(keepMillis), payload]),
  usual: (_, serverMillis) => [serverMillis, { _tag: "Accepted" }],
  // Each message to a follower takes time.
  max: contendedMax
}

/** A request, whatever its script is. */
interface Item {
  /** The name of the script. */
  readonly name: string
  /** The largest number of requests in a call with this one. */
  readonly max: number
  /** Whether to wait for a connection that is known to be away. */
  readonly patient: boolean
  readonly isWanted: () => boolean
  readonly sendAlone: () => void
  /** R47: sends it again, in a call of its own. */
  readonly sendUnlessGivenUp: () => void
  readonly write: (batch: Batch) => void
  /**
   * Decodes the answer, and returns a function that delivers it to the caller. Returns `undefined` if the server is not
   * a primary (R40). The batch is then sent again on the next connection.
   */
  readonly read: (answer: unknown, serverMillis: number, micros: string) => (() => void) | undefined
  readonly fail: (failure: Failure) => void
}

export interface Options {
  readonly link: Link
  readonly runner: Runner
  /** The first arguments of each call, which describe the process. */
  readonly head: ReadonlyArray<string>
  readonly script: Script<Batch, unknown>
  readonly soon: Soon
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
  form?: Form<In, Reply>
): Effect.Effect<A, BackendError> =>
  outbox === undefined
    ? runner.run(script, () => call.input(), (reply) => call.read(reply), runOptionsOf(call))
    : Edition.callback((resume) => outbox.start(script, form, call, resume))

export class Outbox {
  private items: Array<Item> = []
  private callsUnderWay = 0
  /**
   * Whether a call was sent in this turn of the event loop. Effect runs fibers one after the other in a turn, so more
   * requests may follow.
   */
  private hasSent = false
  /** The largest number of requests in each of the next calls. */
  private max = contendedMax
  /** The next call is sent as soon as it has this many requests, or at the end of the turn. */
  private enough = contendedMax

  /** Whether a call can have keys of several slots. */
  private mayShare = true

  constructor(readonly options: Options) {
    options.link.beforeSend.push(this.flush)
  }

  start<In, Reply extends ScriptReply, A>(
    script: Script<In, Reply>,
    form: Form<In, Reply> | undefined,
    call: Call<In, Reply, A>,
    resume: (answer: Effect.Effect<A, BackendError>) => void
  ): void {
    const request = new Request(this.options, script, form, call, resume)
    if (form !== undefined && this.mayShare) return this.add(request)
    // Earlier requests must arrive first.
    this.flush()
    request.sendAlone()
  }

  private add(item: Item): void {
    // One call either waits for a connection, or does not.
    if (this.items[0]?.patient !== item.patient) this.flush()
    const count = this.items.push(item)
    if (count >= Math.min(this.enough, item.max)) this.flush()
    else if (count === 1 && !this.hasSent) this.options.soon.next(this.flush)
  }

  readonly flush = (): void => {
    const { items } = this
    if (items.length === 0) return
    this.items = []
    this.enough = this.max
    if (!this.hasSent) {
      this.hasSent = true
      this.options.soon.afterTurn(() => {
        this.hasSent = false
        this.flush()
      })
    }
    this.send(items)
  }

  private send(all: ReadonlyArray<Item>): void {
    const [first] = all
    if (first !== undefined && all.length === 1) return first.sendAlone()
    const { head, link, runner, script } = this.options
    let items = all
    let isSent = false
    const encode = (): ScriptCall => {
      // R47: a repeated call leaves out the requests that were given up.
      const givenUp = isSent ? items.filter((item) => !item.isWanted()) : []
      isSent = true
      if (givenUp.length > 0) items = items.filter((item) => !givenUp.includes(item))
      for (const item of givenUp) item.fail(Failures.givenUp)
      const batch = new Batch(head)
      for (const item of items) item.write(batch)
      return [script.keys(batch), script.args(batch)]
    }
    const receive = (raw: unknown, sentAt: number): ReadonlyArray<() => void> | undefined => {
      const [serverMillis, micros, answers] = readReply(raw)
      const deliveries: Array<() => void> = []
      for (const item of items) {
        const deliver = item.read(answers[deliveries.length], serverMillis, micros)
        if (deliver === undefined) return undefined
        deliveries.push(deliver)
      }
      this.max = answers.every((answer) => answer === 1) ? freeMax : contendedMax
      if (answers.length > 0) runner.learn(serverMillis, sentAt, items)
      return deliveries
    }
    this.callsUnderWay++
    link.start(() => evaluate(script, encode, receive), {
      patient: first?.patient,
      isWanted: () => items.some((item) => item.isWanted()),
      onAnswer: (deliveries) => {
        this.callsUnderWay--
        // Redis can then run the first half of the next requests while this process resumes the other callers.
        if (this.callsUnderWay === 0 && deliveries.length >= splitMin) {
          this.enough = Math.min(this.max, Math.ceil(deliveries.length / 2))
        }
        for (const deliver of deliveries) deliver()
      },
      onFailure: (failure) => {
        this.callsUnderWay--
        if (!Failures.needsOneSlot(failure)) return items.forEach((item) => item.fail(failure))
        this.mayShare = false
        for (const item of items) item.sendUnlessGivenUp()
      }
    })
  }
}

const readReply = (raw: unknown): readonly [number, string, ReadonlyArray<unknown>] => {
  const reply = typeof raw === "string" ? Option.getOrUndefined(parseJson(raw)) : raw
  const answers = Array.isArray(reply) ? reply.at(-1) : undefined
  return Array.isArray(reply) && Array.isArray(answers) ? [Number(reply[0]), String(reply[1]), answers] : [0, "", []]
}

class Request<In, Reply extends ScriptReply, A> implements Item {
  private given: In | undefined

  constructor(
    readonly options: Options,
    readonly script: Script<In, Reply>,
    readonly form: Form<In, Reply> | undefined,
    readonly call: Call<In, Reply, A>,
    readonly resume: (answer: Effect.Effect<A, BackendError>) => void
  ) {}

  get name(): string {
    return this.script.name
  }

  get max(): number {
    return this.form?.max ?? freeMax
  }

  get patient(): boolean {
    return this.call.patient ?? true
  }

  isWanted(): boolean {
    return this.call.isWanted?.() ?? true
  }

  sendAlone(): void {
    const { call, options: { link, runner }, resume, script } = this
    const runOptions = runOptionsOf(call)
    link.start(() => runner.exchange(script, () => call.input(), (reply) => call.read(reply), runOptions), {
      patient: runOptions.patient,
      isWanted: runOptions.isWanted,
      onAnswer: resume,
      onFailure: (failure) => this.fail(failure)
    })
  }

  sendUnlessGivenUp(): void {
    if (this.isWanted()) this.sendAlone()
    else this.fail(Failures.givenUp)
  }

  write(batch: Batch): void {
    this.given = this.call.input()
    this.form?.write(batch, this.given)
  }

  read(answer: unknown, serverMillis: number, micros: string): (() => void) | undefined {
    const { call, form, given, options: { link, script: run }, resume, script } = this
    if (answer === 1 && given !== undefined && form !== undefined) {
      return () => resume(call.read(form.usual(given, serverMillis, micros)))
    }
    if (answer === 0) return () => this.sendUnlessGivenUp()
    if (typeof answer === "string") {
      const refused = refusal({ name: script.name, locate: run.locate }, answer)
      return link.isRefusedBy(answer) ? undefined : () => resume(Effect.fail(refused))
    }
    const reply = script.decode(answer)
    if (Result.isFailure(reply)) return () => this.fail(Failures.unreadable(script.name, answer))
    return call.failuresIn?.(reply.success).some(link.isRefusedBy)
      ? undefined
      : () => resume(call.read(reply.success))
  }

  fail(failure: Failure): void {
    this.resume(Effect.fail(new BackendError({ operation: this.name, ...failure })))
  }
}
