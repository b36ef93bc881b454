/**
 * The store on several independent servers. A majority of them has each held lock, so a lock survives a minority that
 * loses its data or its connection.
 *
 * A token queues at one member, its anchor, as it would on a single server. When the anchor has granted it,
 * `election.ts` asks the others for their votes. A message only says that the anchor has granted the token. The engine
 * then sends a `refresh`, which runs the election and reports its result.
 */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { BackendError } from "../../DlockError.js"
import { defined } from "../diagnostics/assert.js"
import * as Errors from "../port/errors.js"
import { stacklessError } from "../port/errors.js"
import type {
  AcquireAnswer,
  Acquired,
  AcquireRequest,
  Answer,
  Gone,
  RefreshItem,
  Store,
  Waiting
} from "../port/store.js"
import { graceMillisIn } from "../port/store.js"
import type { Stores } from "../port/stores.js"
import { currentFiber, makeFork } from "../runtime/fibers.js"
import { makeAlarm } from "../timing/alarm.js"
import { unsubscribedHeartbeatMillis } from "../timing/limits.js"
import { makeRetryQueue } from "../timing/retryQueue.js"
import { Ballot, firstClaim, voteOf } from "./ballot.js"
import type { ElectionContext, MemberAnswers, Verdict } from "./election.js"
import { answerOf, countVotes, elect, electWithoutQueue } from "./election.js"
import { mergeInspections } from "./inspections.js"
import { MemberLeaves } from "./memberLeaves.js"
import type { MemberMessages } from "./memberMessages.js"
import { readMessages } from "./memberMessages.js"
import type { Member } from "./members.js"
import { Members } from "./members.js"
import { advance, isMajorityWith, namesOf, queryMajority, reports } from "./queries.js"
import { QuorumFlights } from "./quorumFlights.js"
import { MemberRepairs } from "./repairs.js"

export interface QuorumOptions {
  readonly members: ReadonlyArray<Member>
  readonly commandTimeout: Duration.Duration
  /** Why these servers are not independent, as far as this is known. */
  readonly whyNotIndependent: () => string | undefined
}

export const make = (options: QuorumOptions): Effect.Effect<Stores, never, Scope.Scope> =>
  Effect.gen(function*() {
    const fiber = yield* currentFiber
    const clock = yield* Effect.clockWith(Effect.succeed)
    const fork = yield* makeFork
    const members = new Members(options.members, clock, Duration.toMillis(options.commandTimeout), fork)
    members.start(yield* makeAlarm(() => members.onAlarm()))
    yield* Effect.addFinalizer(() => Effect.sync(() => members.close()))
    const ballots = new Map<string, Ballot>()
    const retryQueue = yield* makeRetryQueue
    const flights = new QuorumFlights(members, retryQueue)
    const messages = yield* readMessages(members, ballots, flights)
    const leaves = new MemberLeaves(members, retryQueue)
    const flightStore = Object.assign(flights, { inbox: messages.flightInbox })
    return new QuorumStore(
      members,
      ballots,
      messages,
      leaves,
      flightStore,
      Edition.randomOf(fiber),
      options.whyNotIndependent
    )
  })

const refused = (message: string): BackendError =>
  new BackendError({ operation: "acquire", reason: "Refused", outcome: "NotApplied", cause: stacklessError(message) })

const manyPermits =
  "a quorum cannot limit a semaphore: with 3 servers and 2 permits, 3 holders could have a majority " +
  "each. Use a lock for each permit, or a semaphore on a single server"

const acquiredAs = (answer: AcquireAnswer, { formerLimits }: Acquired): Acquired => ({ answer, formerLimits })

const gone: Acquired = { answer: { _tag: "Gone" }, formerLimits: [] }

class QuorumStore implements Stores {
  /** R49 (replica confirmation): a message reports only the grant of the anchor. */
  readonly confirms = true
  readonly refusesTickets = true
  readonly inbox: Store["inbox"]
  readonly probe: Store["probe"]
  readonly context: ElectionContext

  constructor(
    readonly members: Members,
    /** By the engine's token, from its acquire until it leaves. */
    readonly ballots: Map<string, Ballot>,
    readonly messages: MemberMessages,
    readonly leaves: MemberLeaves,
    readonly flights: Stores["flights"],
    random: () => number,
    readonly whyNotIndependent: () => string | undefined
  ) {
    this.inbox = messages.inbox
    this.probe = Effect.forEach(members.all, ({ store }) => store.probe, { concurrency: "unbounded", discard: true })
    const context: Omit<ElectionContext, "repairs"> = {
      members,
      random,
      isWanted: (ballot) => ballots.get(ballot.request.token) === ballot && ballot.reservedUntil === Infinity,
      leaveMember: (ballot, member) => leaves.leaveMember(ballot, member)
    }
    this.context = {
      ...context,
      repairs: new MemberRepairs(context, (items) => this.refresh({ items, subscribed: true }))
    }
  }

  readonly acquire: Store["acquire"] = (request) =>
    Effect.suspend(() => {
      if (request.adopts !== undefined) return Effect.fail(Errors.noTickets())
      if (request.claims.some(({ kind, limit }) => kind === "semaphore" && limit > 1)) {
        return Effect.fail(refused(manyPermits))
      }
      return Effect.andThen(
        this.members.ready(firstClaim(request).key),
        Effect.suspend(() => {
          if (!request.isWanted()) return Effect.succeed(gone)
          const whyNotIndependent = this.whyNotIndependent()
          if (whyNotIndependent !== undefined) return Effect.fail(refused(whyNotIndependent))
          return this.members.attempt(this.sendToAnchor(request), ({ answer }) => answer._tag === "Gone")
        })
      )
    })

  private ballotOf(request: AcquireRequest): Ballot | undefined {
    const known = this.ballots.get(request.token)
    if (known !== undefined) return known
    const anchor = this.members.anchorOf(firstClaim(request).key)
    return anchor === undefined ? undefined : new Ballot(request, anchor)
  }

  /** Sends the request to the anchor, which queues, refuses or grants it. A granted request asks for votes at once. */
  private sendToAnchor(request: AcquireRequest): Effect.Effect<Acquired, BackendError> {
    const ballot = this.ballotOf(request)
    if (ballot === undefined) return Effect.succeed(gone)
    this.ballots.set(request.token, ballot)
    const { anchor } = ballot
    const sentAt = this.members.now()
    const sent = this.members.broadcast({
      members: [anchor],
      send: (store) =>
        store.acquire({ ...request, subscribed: request.subscribed && this.messages.isSubscribed(anchor) }),
      withinMillis: this.members.memberTimeoutMillis(request.ttlMillis)
    })
    return Effect.flatMap(sent, ({ failed, received }) => {
      const error = failed.get(anchor)
      if (error?.reason === "Refused") return this.sendToNextAnchor(ballot, error)
      const acquired = received.get(anchor)
      // The next attempt queues at another member.
      if (acquired === undefined) return Effect.succeed(gone)
      const { answer } = acquired
      switch (answer._tag) {
        case "Granted":
          return Effect.flatMap(
            (request.wait ? elect : electWithoutQueue)(this.context, ballot, voteOf(anchor, sentAt, answer)),
            (verdict) => this.onVerdict(ballot, verdict, sentAt, acquired)
          )
        case "Waiting":
          return Effect.succeed({ ...acquired, answer: this.queued(anchor, answer) })
        case "Refused":
        case "InGrace":
          this.ballots.delete(request.token)
          if (this.isInGrace(anchor, answer)) return Effect.succeed(gone)
          return Effect.map(
            isMajorityWith(this.members, anchor, firstClaim(request), request.ttlMillis),
            (isMajority) => isMajority ? acquired : gone
          )
        case "Gone":
          return Effect.succeed(acquired)
      }
    })
  }

  /** Queues at another member, because the anchor refuses permanently. */
  private sendToNextAnchor(ballot: Ballot, error: BackendError): Effect.Effect<Acquired, BackendError> {
    const { anchor, key, request } = ballot
    // The token may have left meanwhile (R47, no retry after a leave).
    if (!this.context.isWanted(ballot)) return Effect.succeed(gone)
    if (error.outcome === "Unknown") this.context.leaveMember(ballot, anchor)
    this.ballots.delete(request.token)
    return this.members.refuse(anchor, key) ? this.sendToAnchor(request) : Effect.fail(error)
  }

  private onVerdict(
    ballot: Ballot,
    verdict: Verdict,
    sentAt: number,
    acquired: Acquired
  ): Effect.Effect<Acquired, BackendError> {
    const answer = answerOf(this.members, ballot, verdict, sentAt)
    // The next attempt waits until there is a majority. That would not help against a permanent refusal.
    if (answer._tag === "Failed" && answer.error.reason === "Refused") return Effect.fail(answer.error)
    if (verdict._tag === "Won" && answer._tag === "Held") {
      const { remainingMillis } = answer
      return Effect.succeed(acquiredAs({ _tag: "Granted", remainingMillis, fences: verdict.fences }, acquired))
    }
    if (verdict._tag === "Lost" && !ballot.request.wait && verdict.refusal !== undefined) {
      // The engine does not leave for a refused token, so the store does.
      this.leaves.leaveMember(ballot, ballot.anchor, ballot.request.leftovers)
      this.ballots.delete(ballot.request.token)
      return Effect.succeed(acquiredAs(verdict.refusal, acquired))
    }
    return Effect.succeed(answer._tag === "Waiting" && ballot.request.wait ? acquiredAs(answer, acquired) : gone)
  }

  /** R42 (restart grace): a caller does not wait for a restarted member if another one grants new locks. */
  private isInGrace(member: number, answer: AcquireAnswer): boolean {
    const graceMillis = graceMillisIn(answer)
    return graceMillis !== undefined && this.members.noteGrace(member, graceMillis)
  }

  /**
   * Without messages a waiter must poll every second. It refreshes after a third of its remaining time, so that time is
   * capped.
   */
  private queued(anchor: number, answer: Waiting): Waiting | Gone {
    if (this.isInGrace(anchor, answer)) return { _tag: "Gone" }
    return this.messages.isSubscribed(anchor)
      ? answer
      : { ...answer, remainingMillis: Math.min(answer.remainingMillis, 3 * unsubscribedHeartbeatMillis) }
  }

  readonly refresh: Store["refresh"] = ({ also = [], items, onEarly, subscribed }) =>
    Effect.suspend(() => {
      const { members } = this
      const sentAt = members.now()
      const ballots = items.map(({ token }) => this.ballots.get(token))
      const partsByMember = new Map(members.indices.flatMap((member) => {
        const parts = items.flatMap((item, index) => {
          const token = ballots[index]?.nameAt(member)
          return token === undefined ? [] : [{ index, item: { ...item, token } }]
        })
        return parts.length + also.length > 0 ? [[member, parts] as const] : []
      }))
      items.forEach(({ ttlMillis }, index) => ballots[index]?.noteTtl(ttlMillis))
      const answers = members.broadcast({
        members: [...partsByMember.keys()],
        send: (store, member) =>
          store.refresh({
            items: defined(partsByMember.get(member), "only members with items get a request").map(({ item }) => item),
            subscribed: subscribed && this.messages.isSubscribed(member),
            also
          }),
        withinMillis: members.memberTimeoutMillis(Math.min(...items.map(({ ttlMillis }) => ttlMillis)))
      })
      return Effect.flatMap(answers, ({ failed, received }) => {
        const byMember = items.map(() => new Map<number, Answer | undefined>())
        const answersOf = (index: number) => defined(byMember[index], "the index belongs to an item")
        for (const [member, parts] of partsByMember) {
          const error = failed.get(member)
          parts.forEach(({ index }, i) =>
            answersOf(index).set(member, error ? { _tag: "Failed", error } : received.get(member)?.[i])
          )
        }
        const ready = items.map((): Answer | undefined => undefined)
        return Effect.forEach(items, (item, index) =>
          Effect.map(this.mergeAnswers(item, ballots[index], answersOf(index), sentAt), (answer) => {
            ready[index] = answer
            // Another item can wait for votes for longer than this lease lasts.
            onEarly?.(ready)
            return answer
          }), { concurrency: "unbounded" })
      })
    })

  private mergeAnswers(
    item: RefreshItem,
    ballot: Ballot | undefined,
    byMember: MemberAnswers,
    sentAt: number
  ): Effect.Effect<Answer> {
    if (ballot === undefined) return Effect.succeed({ _tag: "Gone" })
    if (ballot.fences !== undefined) {
      return Effect.succeed(countVotes(this.context, ballot, item.target, byMember, sentAt))
    }
    const { anchor } = ballot
    const answer = byMember.get(anchor)
    switch (answer?._tag) {
      case "Held": {
        const own = voteOf(anchor, sentAt, { fences: [answer.fence], remainingMillis: answer.remainingMillis })
        return Effect.map(
          elect(this.context, ballot, own),
          (verdict) => answerOf(this.members, ballot, verdict, sentAt)
        )
      }
      case "Waiting":
        return Effect.succeed(this.queued(anchor, answer))
      case "Failed":
        // The token queues at another member, unless too few are left for a majority.
        return Effect.succeed(
          answer.error.reason === "Refused" && !this.members.refuse(anchor, ballot.key) ? answer : { _tag: "Gone" }
        )
      default:
        return Effect.succeed({ _tag: "Gone" })
    }
  }

  readonly leave: Store["leave"] = (items) =>
    Effect.suspend(() => {
      const ballots = items.map(({ token }) => this.ballots.get(token))
      const now = this.members.now()
      items.forEach(({ reserveMillis = 0, token }, index) => {
        const ballot = ballots[index]
        if (reserveMillis > 0 && ballot !== undefined) ballot.reservedUntil = now + reserveMillis
        else this.ballots.delete(token)
      })
      // A reserved key can still be requested, so its ballot stays until then.
      if (items.some(({ reserveMillis = 0 }) => reserveMillis > 0)) {
        for (const [token, { reservedUntil }] of this.ballots) {
          if (reservedUntil <= now) this.ballots.delete(token)
        }
      }
      return this.leaves.leave(items, ballots)
    })

  readonly lower: Store["lower"] = (target, token, permits) =>
    Effect.suspend((): ReturnType<Store["lower"]> => {
      const { members } = this
      const ballot = this.ballots.get(token)
      if (ballot === undefined) return Effect.succeed({ _tag: "Gone" })
      const sentAt = members.now()
      ballot.lower(target, permits)
      const lowered = members.broadcast({
        members: members.indices.filter((member) => ballot.nameAt(member) !== undefined),
        send: (store, member) => store.lower(target, ballot.nameFor(member), permits),
        withinMillis: members.memberTimeoutMillis(ballot.request.ttlMillis)
      })
      return Effect.map(lowered, ({ received: byMember }) => {
        const answer = ballot.fences === undefined
          ? byMember.get(ballot.anchor) ?? { _tag: "Gone" }
          : countVotes(this.context, ballot, target, byMember, sentAt)
        // A member that missed this would still block other callers. It gets the token again, with fewer permits.
        for (const member of members.indices) {
          if (answer._tag !== "Held" || byMember.has(member)) continue
          this.leaves.leaveMember(ballot, member)
          if (ballot.fences !== undefined) this.context.repairs.later(ballot, member)
        }
        return answer
      })
    })

  readonly raiseFence: Store["raiseFence"] = () => Effect.fail(refused("a quorum agrees on its fences by itself"))

  readonly revoke: Store["revoke"] = (target, fence, onlyRequest, from) =>
    Effect.map(
      queryMajority(this.members, target, (store) => store.revoke(target, fence, onlyRequest, from)),
      (got) => Math.max(...got.values())
    )

  readonly advance: Store["advance"] = (key, offer) => advance(this.members, key, offer)

  readonly servers: Store["servers"] = Effect.suspend(() => reports(this.members))

  readonly inspect: Store["inspect"] = (target, extent) =>
    Effect.map(
      queryMajority(this.members, target, (store) => store.inspect(target, extent)),
      (got) => mergeInspections(this.members, target, got)
    )

  readonly names: Stores["names"] = (from) => namesOf(this.members, from)
}
