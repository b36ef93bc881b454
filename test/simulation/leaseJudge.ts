/**
 * Checks the invariants of multi-key leases, lowered permits, stop requests and revokes. Part of the judge.
 */
import type { LeaseRequest } from "../../src/internal/lease/leaseEngine.js"
import { leaveItemsOf } from "../../src/internal/lease/leaseScheduler.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import type { AcquireAnswer, AcquireRequest, Answer, LeaveItem, Target } from "../../src/internal/port/store.js"
import type { FlightMessage, LeaseMessage } from "../../src/internal/redis/pubsub/messages.js"
import type { Reply } from "../support/lua/interpreter.js"
import { isError } from "../support/lua/interpreter.js"
import type { OnWire } from "./asked.js"
import { nameOf } from "./asked.js"
import type { Judge } from "./judge.js"
import type { Process } from "./process.js"
import type { World } from "./world.js"

/** One acquire call, with every token that it has used. */
interface Call {
  /** The server answered that other callers hold the lock or wait for it. */
  isTaken: boolean
  readonly tokens: Set<string>
  /** The call had to wait for its keys one at a time. */
  inTurn: boolean
}

/** The parts that a caller received as a single lease. */
interface Group {
  readonly items: ReadonlyArray<LeaveItem>
  isLeft: boolean
}

const idOf = ({ target, token }: LeaveItem): string => `${token} ${nameOf(target)}`

export class LeaseJudge {
  /** Calls by their metadata, which every request of a call carries. */
  private readonly calls = new Map<string, Call>()
  /** Tokens that the server refused. They need no leave, and no later copy of their acquire is allowed to succeed. */
  private readonly refused = new Set<string>()
  private readonly progress = new Map<string, AcquireRequest["progress"]>()
  /** Tokens whose calls have ended without a leave, because they were only queued. */
  private readonly excused = new Set<string>()
  private readonly groups = new Map<string, Group>()
  /** The last seen number of permits of each holder, by lock, token and fence. */
  private readonly permits = new Map<string, number>()
  /** The tokens for which a server executed a lower, with the fewest permits that it left them. */
  private readonly lowered = new Map<string, number>()
  /** The fences for which a process has received a stop request or a revoke, by token. */
  private readonly heard = { Asked: new Map<string, Set<number>>(), Revoked: new Map<string, Set<number>>() }
  private toBeSaid: Array<string> = []
  private readonly said = new Set<string>()
  /** Leases that must end in this step, because their process learned that a part is lost. */
  private toBeOver: Array<LiveLease> = []
  /** Leases that were held when a stop request arrived in this step. */
  private askedNow: Array<LiveLease> = []

  constructor(readonly world: World, readonly judge: Judge) {}

  // ------------------------------------------------------------------------------------------------------ requests

  onAcquireSent({ claims, metadata, progress, token }: AcquireRequest): void {
    this.progress.set(token, progress)
    const call = this.calls.get(metadata) ?? { isTaken: false, tokens: new Set(), inTurn: false }
    this.calls.set(metadata, call)
    if (claims.length > 1 && call.inTurn) this.world.count("multis that started again")
    call.inTurn = claims.length === 1 && call.tokens.size > 0
    call.tokens.add(token)
  }

  /** R76: such a token needs no leave, so its request must never arrive. */
  wasOnlyQueued(token: string): boolean {
    return this.progress.get(token)?.wasOnlyQueued === true || this.excused.has(token)
  }

  onAnswered({ claims, metadata, token, wait }: AcquireRequest, { _tag }: AcquireAnswer): void {
    if (_tag === "Refused" || _tag === "InGrace" && !wait) {
      this.refused.add(token)
      for (const claim of claims) this.judge.tokens.get(token)?.gone.add(nameOf(claim))
    }
    const call = this.calls.get(metadata)
    if (call && (_tag === "Refused" || _tag === "Waiting")) call.isTaken = true
  }

  /** Called before a call fails because the lock is taken. */
  onNotAcquired({ terms }: LeaseRequest<unknown>, told: string): void {
    if (this.calls.get(terms.metadata)?.isTaken === false) {
      this.world.violate("an outage is not taken for somebody who holds it", `${terms.metadata} is told ${told}`)
    }
  }

  onLeaveSent(items: ReadonlyArray<LeaveItem>): void {
    const left = new Set(items.map(idOf))
    for (const { token } of items) {
      const group = this.groups.get(token)
      if (group === undefined || group.isLeft) continue
      group.isLeft = true
      for (const item of group.items) {
        if (!left.has(idOf(item))) this.world.violate("what is held as one is given back as one", idOf(item))
      }
    }
  }

  // ---------------------------------------------------------------------------------------------- server commands

  acquire({ claims, token }: OnWire<AcquireRequest>, known: boolean, what: string): void {
    if (known) return
    const locks = claims.map((claim) => this.judge.lock(claim))
    const held = locks.filter((lock) => lock.holders.has(token)).length
    const queued = locks.filter((lock) => lock.waiters.has(token)).length
    const [isHeld, isQueued] = [what === "Granted" ? locks.length : 0, Number(what === "Waiting")]
    if (held !== isHeld || queued !== isQueued) {
      this.world.violate("all or none", `${token} is ${what}, holds ${held} and waits for ${queued}`)
    }
  }

  lower(item: LeaveItem, permits: number, run: () => Reply): Reply {
    const { target, token } = item
    const fewest = this.lowered.get(token) ?? Infinity
    this.lowered.set(token, fewest)
    const before = this.judge.lock(target).holders.get(token)
    const [had, until] = [before?.permits ?? 0, before ? before.until - before.delayMillis : 0]
    const reply = run()
    if (isError(reply)) return reply
    if (until > this.world.server.nowMillis()) {
      const has = this.judge.lock(target).holders.get(token)?.permits
      const isToHave = Math.min(had, permits)
      if (has !== isToHave) {
        this.world.violate("who lowers has the lower permits", `${token} has ${has}, not ${isToHave}`)
      }
      this.lowered.set(token, Math.min(fewest, isToHave))
      if (isToHave < had) this.world.count(this.queueOf(target) > 0 ? "lowers while others wait" : "lowers")
    }
    return reply
  }

  /** The new token inherits the permits of the adopted one. */
  onAdopted(kept: string, token: string): void {
    if (this.lowered.has(kept)) this.lowered.set(token, Infinity)
  }

  private queueOf(target: Target): number {
    return this.judge.lock(target).waiters.size
  }

  /** Called before a revoke. Returns the check to run if the revoke succeeds. */
  revoke(target: Target, fence: number, asks: boolean): () => void {
    const { server } = this.world
    const what = asks ? "Asked" : "Revoked"
    const now = server.nowMillis()
    const meant = [...this.judge.lock(target).holders].filter(([, one]) => one.until > now && one.fence <= fence)
    return () => {
      for (const [token, { fence, inbox, isKept }] of meant) {
        this.world.count(what)
        if (!isKept && server.isHeardBy(inbox)) this.toBeSaid.push(`${what} ${token} ${fence}`)
      }
      const { holders } = this.judge.lock(target)
      for (const [token, { isKept }] of meant) {
        if (holders.has(token) !== (asks && !isKept)) {
          this.world.violate(asks ? "R17: who is asked keeps it" : "R17: who is revoked does not hold", token)
        }
      }
    }
  }

  onSaid(message: LeaseMessage | FlightMessage): void {
    if (message._tag === "Asked" || message._tag === "Revoked") {
      this.said.add(`${message._tag} ${message.token} ${message.fence}`)
    }
  }

  /** R9: no command leaves permits free for the first waiter, unless it reports the lock as unsettled. */
  onSettled(targets: ReadonlyArray<Target>, unsettled: ReadonlyArray<Target>): void {
    if (this.world.server.isHalfDone || this.world.server.isShut) return
    const names = new Set(unsettled.map(nameOf))
    for (const target of targets) {
      const lock = this.world.server.backend.lock(nameOf(target))
      const head = [...lock?.waiters ?? []].find(([, { queued }]) => queued)
      if (lock === undefined || head === undefined || names.has(nameOf(target))) continue
      if (lock.used !== undefined && lock.used + head[1].permits <= lock.limit) {
        this.world.violate("R9: what is freed is granted", `${nameOf(target)} has room for ${head[0]}`)
      }
    }
  }

  /** A data loss can undo a lower. */
  onDataLost(): void {
    this.permits.clear()
  }

  afterCommand(): void {
    for (const one of this.toBeSaid) {
      // In a script that stopped halfway, the refused call can be the PUBLISH.
      if (!this.said.has(one) && !this.world.server.isHalfDone) this.world.violate("R17: holders are told", one)
    }
    this.toBeSaid = []
    this.said.clear()
    const { backend } = this.world.server
    for (const name of backend.lockNames()) {
      for (const [token, holder] of backend.lock(name)!.holders) {
        const grant = `${name} ${token} ${holder.fence}`
        const before = this.permits.get(grant)
        if (before === holder.permits) continue
        this.permits.set(grant, holder.permits)
        if (before !== undefined && (holder.permits > before || !this.lowered.has(token))) {
          this.world.violate(
            "permits are only lowered, and only when asked",
            `${token}: ${before} => ${holder.permits}`
          )
        }
      }
    }
  }

  // ------------------------------------------------------------------------------------- notifications and replies

  /** Called before the process handles the message. */
  onHeard(process: Process, message: LeaseMessage | FlightMessage): void {
    if (message._tag !== "Asked" && message._tag !== "Revoked") return
    const { fence, token } = message
    const lease = this.world.engineOf(process)?.scheduler.leases.get(token)
    if (lease === undefined) return
    if (message._tag === "Asked" && lease.state._tag === "Held") this.askedNow.push(lease)
    const heard = this.heard[message._tag]
    heard.set(token, (heard.get(token) ?? new Set()).add(fence))
  }

  /** Called before the process handles the answer to a refresh. `sentAt` is by the process's clock. */
  onRefreshed(process: Process, items: ReadonlyArray<LeaveItem>, sentAt: number, answers: ReadonlyArray<Answer>): void {
    const leases = this.world.engineOf(process)?.scheduler.leases
    items.forEach(({ token }, i) => {
      const lease = leases?.get(token)
      const isLost = answers[i]!._tag === "Gone" || answers[i]!._tag === "Waiting"
      // A grant at the same instant as the refresh can be the later of the two.
      if (isLost && lease?.state._tag === "Held" && sentAt > lease.state.grantedAt + 0.001) this.toBeOver.push(lease)
    })
  }

  onLowered(lease: LiveLease, permits: number): void {
    for (const { target, token } of leaveItemsOf(lease)) {
      const holder = this.judge.lock(target).holders.get(token)
      if (holder && holder.permits > permits && !this.judge.isTainted(token, nameOf(target))) {
        this.world.violate("who lowers has the lower permits", `${token} has ${holder.permits}, not ${permits}`)
      }
    }
  }

  // --------------------------------------------------------------------------------------------- results for callers

  /** Checks that a finished call has left every token that is not part of the lease it returns. */
  onCallOver(process: Process, request: LeaseRequest<unknown>, lease: LiveLease | undefined): void {
    const leases = this.world.engineOf(process)?.scheduler.leases
    const items = lease === undefined ? [] : leaveItemsOf(lease)
    const kept = new Set(items.map(({ token }) => token))
    for (const token of this.calls.get(request.terms.metadata)?.tokens ?? []) {
      if (kept.has(token)) continue
      if (leases?.has(token)) this.world.violate("what a call does not give it does not keep", token)
      if (this.wasOnlyQueued(token)) {
        this.excused.add(token)
        this.world.count("acquires that were only queued")
      } else if (!this.refused.has(token) && this.judge.tokens.get(token)?.left !== true) {
        this.world.violate("what a call does not give it gives back", token)
      }
    }
    this.calls.delete(request.terms.metadata)
    if (lease !== undefined) this.onGiven(request, lease, items)
  }

  private onGiven({ claims, waits }: LeaseRequest<unknown>, lease: LiveLease, items: ReadonlyArray<LeaveItem>): void {
    const [asked, given] = [claims, lease.claims].map((all) => JSON.stringify(all))
    const targets = items.map(({ target }) => nameOf(target)).join()
    if (asked !== given || targets !== claims.map(nameOf).join()) {
      this.world.violate("all or none", `${lease.token} holds ${given}, for ${asked}`)
    }
    for (const { key, limit, permits } of claims) {
      if (key === "rw") this.world.count(permits < limit ? "readers" : "writers")
    }
    if (items.length === 1) return
    this.world.count(
      lease.parts ? "multis one after the other" : waits ? "multis that wait, at once" : "multis at once"
    )
    if (lease.parts?.some(({ claims }) => claims.length > 1)) this.world.count("multis in groups")
    const group: Group = { items, isLeft: false }
    for (const { token } of items) this.groups.set(token, group)
  }

  // -------------------------------------------------------------------------------------------------- after each step

  afterStep(): void {
    for (const lease of this.toBeOver) {
      if (lease.state._tag === "Held") this.world.violate("the loss of one is the loss of all", lease.token)
    }
    for (const { parts, state, token } of this.askedNow) {
      const isRevoked = (parts ?? [{ token }]).some((one) => this.heard.Revoked.has(one.token))
      if (state._tag === "Ended" && state.reason === "Revoked" && !isRevoked) {
        this.world.violate("R17: who is asked keeps it", token)
      }
    }
    this.toBeOver = []
    this.askedNow = []
  }

  /** Checks a lease that its process believes it holds. */
  onHeld({ state, terms, token }: LiveLease): void {
    // A failed renewal is retried within a second.
    if (
      state._tag === "Held" && terms.renew && state.refreshingSince === undefined &&
      state.refreshAt > state.deadline.at + 1_000
    ) {
      this.world.violate(
        "what is held is renewed in time",
        `${token} at ${state.refreshAt}, and ends at ${state.deadline.at}`
      )
    }
  }

  wasLowered(token: string): boolean {
    return this.lowered.has(token)
  }

  /** Checks one part of a lease and returns its number of permits. */
  permitsOf({ claims, state }: LiveLease, i: number, item: LeaveItem): number {
    const claim = claims[i]!
    const fence = state._tag === "Held" ? state.fences[i]! : 0
    if (this.heard.Revoked.get(item.token)?.has(fence)) {
      this.world.violate("R17: who is revoked does not hold", idOf(item))
    }
    if (this.heard.Asked.get(item.token)?.has(fence) && state._tag === "Held" && !state.isStopRequested) {
      this.world.violate("R17, R30: who is asked knows", idOf(item))
    }
    const fewest = this.lowered.get(item.token)
    if (fewest === undefined) return claim.permits
    // A replica that takes over can lack the lower. The holder has given up those permits all the same.
    return Math.min(fewest, this.judge.lock(claim).holders.get(item.token)?.permits ?? claim.permits)
  }
}
