/**
 * Serves repeated hits with one small script for many ids (R89, rechecks). It returns the server's time and the run that
 * each id has cached, which is all that the process lacks for an outcome that it has read before.
 */
import * as Effect from "effect/Effect"
import { BackendError } from "../../../DlockError.js"
import type { CacheAnswer, Found, Known, RecheckRequest } from "../../port/flightStore.js"
import { detached } from "../../runtime/background.js"
import * as Lua from "../lua/generated.js"
import type { Soon } from "../sending/outbox.js"
import type { Request } from "../sending/request.js"
import type { ScriptServer } from "../sending/scriptServer.js"
import type { Sender } from "../sending/sender.js"

export interface Options {
  readonly sender: Sender
  readonly server: ScriptServer
  readonly now: () => number
  readonly soon: Soon
}

/** What the last full read of an outcome has found. */
interface Read {
  readonly key: Lua.StateKey
  readonly keepMillis: number
  /** By the server's clock. */
  readonly finishedAt: number
  /** By the local clock. */
  readonly readAt: number
}

/** Only a full read shows that the payload is in use, to Redis's eviction and to `KnownOutcomes`. */
const fullReadMillis = 1_000

/** Larger batches would let the process and Redis take turns, instead of working together. */
const batchMax = 32

export class Rechecks {
  private readonly reads = new WeakMap<Known, Read>()
  /** A command either waits for a connection, or does not. */
  private readonly patient: Array<RecheckRequest> = []
  private readonly impatient: Array<RecheckRequest> = []
  /** While a command is under way, the next one waits for the turn's end, because HTTP requests arrive one by one. */
  private isUnderWay = false

  constructor(private readonly options: Options) {}

  onRead(known: Known | undefined, stateKey: string, answer: CacheAnswer, serverMillis: number): void {
    if (answer._tag !== "Found" || answer.run !== known?.run) return
    const [{ ageMillis, keepMillis }, readAt] = [answer, this.options.now()]
    this.reads.set(known, { key: [stateKey], keepMillis, finishedAt: serverMillis - ageMillis, readAt })
  }

  readonly recheck = (request: RecheckRequest): boolean => {
    const { now, server, soon } = this.options
    const read = this.reads.get(request.known)
    if (read === undefined || server.separatesHashTags || now() >= read.readAt + fullReadMillis) return false
    const queue = request.waitsForConnection ? this.patient : this.impatient
    if (queue.push(request) === 1) soon[this.isUnderWay ? "afterTurn" : "next"](() => this.send(queue.splice(0)))
    else if (queue.length === batchMax) this.send(queue.splice(0))
    return true
  }

  private send(waiting: Array<RecheckRequest>): void {
    const { sender, soon } = this.options
    if (waiting[0] === undefined) return
    this.isUnderWay = true
    const outcomes = [...new Set(waiting.map(({ known }) => known))]
    const answerAll = (answerOf: (known: Known) => Found | BackendError | undefined): void => {
      this.isUnderWay = false
      // The garbage collector finds an ended call late, and would move its callers to the old generation.
      for (const { known, onAnswer } of waiting.splice(0)) onAnswer(answerOf(known))
    }
    const request: Request<Lua.RecheckInput, ReadonlyArray<string>, void> = {
      script: Lua.recheck,
      isNewWork: true,
      waitsForConnection: waiting[0].waitsForConnection,
      input: () => ({ flights: outcomes.map((known) => this.reads.get(known)!.key) }),
      read: (runs, serverMillis) => {
        // The readers of an id share one answer, so that it is decoded once.
        const answers = new Map(outcomes.map((known, at) => [known, this.found(known, runs[at], serverMillis)]))
        answerAll((known) => answers.get(known))
        return Effect.void
      },
      onFailure: (failure) => {
        // A refusal can concern a single key, so full reads decide. After any other failure they would wait again.
        const isRefused = failure.reason === "Refused"
        const error = isRefused ? undefined : new BackendError({ operation: "fetchCached", ...failure })
        soon.next(() => answerAll(() => error))
      }
    }
    detached(() => sender.admit(request, () => {}))
  }

  private found(known: Known, run: string | undefined, serverMillis: number): Found | undefined {
    const { finishedAt, keepMillis } = this.reads.get(known)!
    const ageMillis = serverMillis - finishedAt
    // An outcome from the future has no age, because the server's clock has moved back.
    if (run !== known.run || ageMillis < 0) return undefined
    return { _tag: "Found", run, payload: known.payload, ageMillis, keepMillis }
  }
}
