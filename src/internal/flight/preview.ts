/**
 * The parts that a flight's job has produced so far, and their way to its viewers in all processes (R91, previews). The
 * store never keeps them, and a successful outcome has them all, so a lost message costs only time.
 *
 * A follower tells the leader how many parts it has. From then on it gets pages: the index of the first part, and then a
 * part on each line.
 */
import * as Effect from "effect/Effect"
import type { FlightAnswer, FlightStore, Relayed } from "../port/flightStore.js"
import { relayedLengthMax } from "../port/flightStore.js"
import { mayView } from "./admission.js"
import type { Caller } from "./caller.js"
import type { FlightState } from "./flightMachine.js"
import { tokenOf } from "./flightMachine.js"
import { isSuccess } from "./payload.js"

/** What a preview needs of `Flights`. */
interface Engine {
  readonly store: FlightStore
  readonly subscribed: boolean
  readonly fork: (effect: Effect.Effect<void>) => void
}

/** What a preview needs of its `Flight`. */
interface Owner {
  readonly id: string
  readonly callers: ReadonlyMap<Caller, unknown>
  readonly state: FlightState
  readonly job: unknown
}

/** Renewals wait behind a page of each stream, so a page ends with the part that makes it this long. */
const pageLength = 2 ** 16

/** How long a follower waits for pages that may be lost. */
const lastPagesMillis = 1_000

export class Preview {
  /** It only grows. Another run gets another array. */
  private parts: Array<string> = []
  /** The token of the process that has produced them, if that is another one. */
  private run = ""
  /** The callers that may see this run, and so any later one. */
  private readonly viewers = new Set<Caller>()
  /** For each follower that has asked, the number of parts that it has or was sent. */
  private readonly followers = new Map<string, number>()
  private unanswered = 0
  /** Whether a follower must ask again after the answer that it waits for. */
  private mustAsk = false

  constructor(private readonly flights: Engine, private readonly flight: Owner) {}

  /**
   * How long the answer to a refresh must wait. It comes on another connection than the pages, so the news of a failure
   * can overtake the last ones. The message with the same news comes after them, and makes the answer obsolete.
   */
  delayOf(answer: FlightAnswer, now: number): number {
    const { state } = this.flight
    if (state._tag !== "Following" || this.run === "" || !this.flights.subscribed) return 0
    const mayLackParts = answer._tag === "Stored" || answer._tag === "Outcome" && !isSuccess(answer.payload)
    return mayLackParts ? Math.min(lastPagesMillis, (state.giveUpAt - now) / 2) : 0
  }

  /** A job starts in this process. */
  restart(): void {
    this.run = ""
    this.parts = []
    for (const follower of this.followers.keys()) this.followers.set(follower, 0)
  }

  /** For the job that has just started. The function adds a part, and returns false if that job has been abandoned. */
  record(): (part: string) => boolean {
    const { flight, parts } = this
    this.admit()
    return (part) => {
      if (parts !== this.parts || flight.job === undefined) return false
      parts.push(part)
      this.show()
      // Parts that come during a round trip share the next page.
      if (this.unanswered === 0) this.sendPages(pageLength)
      return true
    }
  }

  /** The job has failed. Its outcome has no parts, so each follower gets as many as one message can hold. */
  sendLastPages(): void {
    this.sendPages(Infinity)
  }

  /** Shows the parts to those of these callers that may see them by now. */
  admit(callers: Iterable<Caller> = this.flight.callers.keys()): void {
    if (this.flight.state._tag === "Following") this.ask()
    else this.add(this.admissible(callers))
  }

  onRelayed(sender: string, body: string): void {
    const [head, ...page] = body.split("\n")
    const index = Number(head)
    if (!Number.isSafeInteger(index) || index < 0) return
    if (page.length === 0) this.onAsked(sender, index)
    else this.onPage(sender, index, page)
  }

  private onAsked(follower: string, count: number): void {
    this.followers.set(follower, count)
    this.sendPages(pageLength)
  }

  private onPage(sender: string, index: number, page: ReadonlyArray<string>): void {
    // After a gap, or from a new leader.
    if (sender !== this.run || index > this.parts.length) return this.ask()
    for (const part of page.slice(this.parts.length - index)) this.parts.push(part)
    this.show()
  }

  private sendPages(fullLength: number): void {
    const { flight, followers, parts } = this
    if (flight.job === undefined || followers.size === 0) return
    const byCount = Map.groupBy(followers.keys(), (follower) => followers.get(follower) ?? 0)
    for (const [from, group] of byCount) {
      const to = endOfPage(parts, from, fullLength)
      if (to === from) continue
      for (const follower of group) followers.set(follower, to)
      const page = [from, ...parts.slice(from, to)].join("\n")
      this.relay(group, page, ({ gone }) => {
        for (const follower of gone) followers.delete(follower)
      })
    }
  }

  /**
   * A follower does this after each refresh, which repairs a loss at the end. Its parts may be those of a run that was
   * forgotten and replaced before a caller came, so new viewers wait until the answer has named the leader.
   */
  private ask(): void {
    const { flight, run } = this
    if (flight.state._tag !== "Following" || !this.flights.subscribed) return
    this.mustAsk = this.unanswered > 0
    if (this.mustAsk) return
    const admitted = this.admissible(flight.callers.keys())
    if (admitted.length + this.viewers.size === 0) return
    this.relay(run === "" ? [] : [run], String(this.parts.length), ({ leader }) => {
      if (leader === "" || flight.state._tag !== "Following") return
      if (leader !== this.run) this.follow(leader)
      this.add(admitted)
    })
  }

  /** The request that has named this leader was not addressed to it. */
  private follow(leader: string): void {
    this.run = leader
    this.parts = []
    this.mustAsk = true
  }

  private admissible(callers: Iterable<Caller>): ReadonlyArray<Caller> {
    return Array.from(callers).filter((one) => one.viewer && !this.viewers.has(one) && mayView(one, this.flight.state))
  }

  private add(callers: ReadonlyArray<Caller>): void {
    for (const caller of callers) this.viewers.add(caller)
    this.show(callers)
  }

  private show(callers: Iterable<Caller> = this.viewers): void {
    for (const caller of callers) {
      if (this.flight.callers.has(caller)) caller.viewer?.show(this.parts)
      else this.viewers.delete(caller)
    }
  }

  private relay(receivers: ReadonlyArray<string>, body: string, onAnswer: (answer: Relayed) => void): void {
    const { id, state } = this.flight
    const token = tokenOf(state)
    if (token === undefined) return
    this.unanswered++
    const answered = Effect.map(this.flights.store.relay({ id, token, receivers, body }), onAnswer)
    this.flights.fork(Effect.map(Effect.ignore(answered), () => this.afterRelay()))
  }

  private afterRelay(): void {
    this.unanswered--
    if (this.unanswered > 0) return
    if (this.mustAsk) this.ask()
    this.sendPages(pageLength)
  }
}

/** The index after the page's last part. A part that no message can hold, and all after it, come only with the outcome. */
const endOfPage = (parts: ReadonlyArray<string>, from: number, fullLength: number): number => {
  let end = from
  let length = 0
  while (length < fullLength) {
    const part = parts[end]
    if (part === undefined) break
    length += "\n".length + part.length
    if (length > relayedLengthMax) break
    end++
  }
  return end
}
