/**
 * Checks timing by each process's clock. Every holder, waiter, leader and follower must refresh in time (R43). A lease
 * must end by its own deadline, whether or not the server answers. Part of the judge.
 */
import type { Flight } from "../../src/internal/flight/flight.js"
import type { Flights } from "../../src/internal/flight/flightEngine.js"
import type { HeldLease } from "../../src/internal/lease/leaseMachine.js"
import { livenessMillis } from "../../src/internal/lease/leaseMachine.js"
import { leaveItemsOf } from "../../src/internal/lease/leaseScheduler.js"
import type { LeaseScheduler } from "../../src/internal/lease/leaseScheduler.js"
import { retryRefreshMillis } from "../../src/internal/timing/limits.js"
import { endOf, overdueAt } from "./holdLimits.js"
import type { Process } from "./process.js"
import type { World } from "./world.js"

/** Allows for late timers and the work queued behind them. */
const slackMillis = 200
const lookEveryMillis = 20

/**
 * When a command was sent and answered, in the running time of its process, which excludes pauses. `answeredAt` is
 * `Infinity` for a command that is unanswered or has failed.
 */
export interface Sent {
  readonly at: number
  answeredAt: number
  /** Whether the answer says that the flight has ended. */
  showsEnd?: boolean
}

export class PromptJudge {
  /** The last command for each token. */
  private readonly sent = new Map<string, Sent>()
  private readonly subscribed = new Set<Process>()
  private lookAt = 0

  constructor(readonly world: World) {}

  onSent(process: Process, ...tokens: ReadonlyArray<string>): ReadonlyArray<Sent> {
    return tokens.map((token) => {
      const sent: Sent = { at: process.now() - process.pausedMillis, answeredAt: Infinity }
      this.sent.set(token, sent)
      return sent
    })
  }

  /** The last command for each token, if that command was answered. */
  answered(): ReadonlySet<Sent> {
    return new Set([...this.sent.values()].filter(({ answeredAt }) => answeredAt < Infinity))
  }

  lastSent(token: string): Sent | undefined {
    return this.sent.get(token)
  }

  afterStep(): void {
    const { members, now } = this.world
    if (now < this.lookAt) return
    this.lookAt = now + lookEveryMillis
    for (const { commandTimeoutMillis, engine, flights, process } of members) {
      // After a pause, the process handles its backlog one event at a time.
      if (process.state !== "running" || now < process.runsSince + slackMillis) continue
      if (this.world.isCalm && engine?.closed === false) this.checkSubscribed(process, engine.scheduler)
      if (engine) this.checkLeases(process, engine.scheduler, commandTimeoutMillis)
      if (flights) this.checkFlights(process, flights, commandTimeoutMillis)
    }
  }

  private checkSubscribed(process: Process, { subscribed }: LeaseScheduler): void {
    if (subscribed) this.subscribed.add(process)
    else if (this.subscribed.has(process)) {
      this.world.violate("messages that come as fast as replies are not missed", process.name)
    }
  }

  private checkLeases(process: Process, { leases }: LeaseScheduler, commandTimeoutMillis: number): void {
    const now = process.now()
    for (const [first, lease] of leases) {
      const { state, terms, token } = lease
      if (first !== token) continue
      if (state._tag === "Held") {
        this.checkOver(`${token} of ${process.name}`, now, endOf(lease, state))
        this.checkOverdue(`${token} of ${process.name}`, now - overdueAt(lease, state), state)
      }
      if (state._tag === "Waiting" || (state._tag === "Held" && terms.renew)) {
        const ttlMillis = state._tag === "Held" ? terms.ttlMillis : livenessMillis(terms.ttlMillis)
        const tokens = leaveItemsOf(lease).map((item) => item.token)
        this.checkAsked(process, tokens, ttlMillis, state.failure !== undefined, commandTimeoutMillis)
      }
    }
  }

  private checkFlights(process: Process, { live }: Flights, commandTimeoutMillis: number): void {
    for (const flight of live) {
      const { state, terms: { ttlMillis } } = flight
      const lease = state._tag === "Leading" || state._tag === "Stopping" ? state.lease : undefined
      if (lease) this.checkOver(`${lease.token} of ${process.name}`, process.now(), lease.deadline.at)
      const part = lease ?? (state._tag === "Following" ? state : undefined)
      if (part === undefined || this.awaitsLastPages(process, flight, part.token)) continue
      this.checkAsked(process, [part.token], ttlMillis, part.failure !== undefined, commandTimeoutMillis)
    }
  }

  /** R91: a follower with viewers that has learned of the end waits for up to a second, and needs no further refresh. */
  private awaitsLastPages(process: Process, { preview, state }: Flight, token: string): boolean {
    const sent = this.sent.get(token)
    if (state._tag !== "Following" || preview === undefined || !sent?.showsEnd) return false
    return process.now() - process.pausedMillis <= sent.answeredAt + 1_000 + slackMillis
  }

  private checkOver(name: string, now: number, endsAt: number): void {
    if (now > endsAt + slackMillis) {
      this.world.violate("what is over by its own deadline is lost then", `${name}, ${now - endsAt} ms ago`)
    }
  }

  private checkOverdue(name: string, overdueMillis: number, { isOverdue, isStopRequested }: HeldLease): void {
    if (isOverdue ? overdueMillis < 0 || !isStopRequested : overdueMillis > slackMillis) {
      this.world.violate("R85: a holder is asked to stop at maxHold", `${name}, ${overdueMillis} ms after it`)
    }
  }

  private checkAsked(
    process: Process,
    tokens: ReadonlyArray<string>,
    ttlMillis: number,
    isRefused: boolean,
    commandTimeoutMillis: number
  ): void {
    const sent = tokens.flatMap((token) => this.sent.get(token) ?? [])
    const now = process.now() - process.pausedMillis
    const sentAt = Math.min(...sent.map(({ at }) => at))
    const answeredAt = Math.max(...sent.map((one) => one.answeredAt))
    // The lease's own state is not reliable here. A lease that must refresh immediately, or that was merged from others
    // (R20), has not sent its refresh yet.
    const isSlow = isRefused || answeredAt === Infinity
    // The time until the command times out and is retried. The timeout's timer can be late too.
    const repeatMillis = 1.02 * commandTimeoutMillis + slackMillis + retryRefreshMillis(ttlMillis)
    const dueAt = Math.max(sentAt + ttlMillis / 3, isSlow ? sentAt + repeatMillis : answeredAt)
    if (now > dueAt + slackMillis) {
      this.world.violate(
        "R43: it is asked about after a third of its time",
        `${tokens.join()} of ${ttlMillis}: ${now - sentAt}`
      )
    }
  }
}
