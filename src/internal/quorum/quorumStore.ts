/**
 * The store on several independent servers. A majority of them has each held lock, so a lock survives a minority that
 * loses its data or its connection.
 *
 * A token queues at one member, its anchor, as it would on a single server. When the anchor has granted it,
 * `election.ts` asks the others for their votes. A message only says that the anchor has granted the token. The engine
 * then asks, and the answer says whether the vote was won.
 */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { BackendError } from "../../DlockError.js"
import { defined } from "../assert.js"
import { makeAlarm } from "../engine/alarm.js"
import { unsubscribedHeartbeatMillis } from "../engine/limits.js"
import type { RetriedRequest, RetryQueue } from "../engine/retryQueue.js"
import { confirmEach, makeRetryQueue } from "../engine/retryQueue.js"
import { currentFiber, makeFork } from "../helpers.js"
import * as Errors from "../port/errors.js"
import { stacklessError } from "../port/errors.js"
import type { FlightEvent } from "../port/flightStore.js"
import type { Notice } from "../port/inbox.js"
import { Inbox } from "../port/inbox.js"
import type {
  AcquireAnswer,
  Acquired,
  AcquireRequest,
  Answer,
  Failed,
  Gone,
  Holder,
  InboxEvent,
  LeaveItem,
  Left,
  RefreshItem,
  Store,
  Waiting
} from "../port/store.js"
import type { Stores } from "../port/stores.js"
import type { Booth, Said, Verdict } from "./election.js"
import { answerOf, Ballot, count, elect, electNow, firstClaim, tokenOf, voteOf } from "./election.js"
import type { Member } from "./members.js"
import { askMajority, isMajorityWith, Members, mergeInspections, namesOf, reports } from "./members.js"
import { QuorumFlights } from "./quorumFlights.js"
import { MemberRepairs } from "./repairs.js"

export interface QuorumOptions {
  readonly members: ReadonlyArray<Member>
  readonly commandTimeout: Duration.Duration
  /** Why these servers are not independent, as far as this is known. */
  readonly mistake: () => string | undefined
}

export const make = (options: QuorumOptions): Effect.Effect<Stores, never, Scope.Scope> =>
  Effect.gen(function*() {
    const fiber = yield* currentFiber
    const clock = yield* Effect.clockWith(Effect.succeed)
    const fork = yield* makeFork
    const members = new Members(options.members, clock, Duration.toMillis(options.commandTimeout), fork)
    members.begin(yield* makeAlarm(() => members.ring()))
    yield* Effect.addFinalizer(() => Effect.sync(() => members.close()))
    const ballots = new Map<string, Ballot>()
    const departures = yield* makeRetryQueue
    const flights = new QuorumFlights(members, departures)
    const messages = yield* readMessages(members, ballots, flights)
    const leaving = new MemberDepartures(members, departures)
    const flightStore = Object.assign(flights, { inbox: messages.flightInbox })
    return new QuorumStore(members, ballots, messages, leaving, flightStore, Edition.randomOf(fiber), options.mistake)
  })

const refused = (words: string): BackendError =>
  new BackendError({ operation: "acquire", reason: "Refused", outcome: "NotApplied", cause: stacklessError(words) })

const manyPermits =
  "a quorum cannot limit a semaphore: with 3 servers and 2 permits, 3 holders could have a majority " +
  "each. Use a lock for each permit, or a semaphore on a single server"

const acquiredAs = (answer: AcquireAnswer, { formerLimits }: Acquired): Acquired => ({ answer, formerLimits })

const gone: Acquired = { answer: { _tag: "Gone" }, formerLimits: [] }

class QuorumStore implements Stores {
  /** R49: a message reports only the grant of the anchor. */
  readonly confirms = true
  readonly refusesTickets = true
  readonly inbox: Store["inbox"]
  readonly probe: Store["probe"]
  readonly booth: Booth

  constructor(
    readonly members: Members,
    /** By the engine's token, from its acquire until it leaves. */
    readonly ballots: Map<string, Ballot>,
    readonly messages: MemberMessages,
    readonly leaving: MemberDepartures,
    readonly flights: Stores["flights"],
    random: () => number,
    readonly mistake: () => string | undefined
  ) {
    this.inbox = messages.inbox
    this.probe = Effect.forEach(members.all, ({ store }) => store.probe, { concurrency: "unbounded", discard: true })
    const booth: Omit<Booth, "repairs"> = {
      members,
      random,
      isWanted: (ballot) => ballots.get(ballot.request.token) === ballot && ballot.reservedUntil === Infinity,
      leaveMember: (ballot, member) => leaving.leaveMember(ballot, member)
    }
    this.booth = { ...booth, repairs: new MemberRepairs(booth, (items) => this.refresh({ items, subscribed: true })) }
  }

  readonly ready: NonNullable<Store["ready"]> = (targets) =>
    this.members.untilMajority((store) => store.ready?.(targets) ?? Effect.void)

  readonly acquire: Store["acquire"] = (request) =>
    Effect.suspend(() => {
      if (request.adopts !== undefined) return Effect.fail(Errors.noTickets())
      if (request.claims.some(({ kind, limit }) => kind === "semaphore" && limit > 1)) {
        return Effect.fail(refused(manyPermits))
      }
      return Effect.andThen(
        this.members.ready(firstClaim(request).key),
        Effect.suspend(() => {
          const mistake = this.mistake()
          if (mistake !== undefined) return Effect.fail(refused(mistake))
          return this.members.attempt(this.enter(request), ({ answer }) => answer._tag === "Gone")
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
  private enter(request: AcquireRequest): Effect.Effect<Acquired, BackendError> {
    const ballot = this.ballotOf(request)
    if (ballot === undefined) return Effect.succeed(gone)
    this.ballots.set(request.token, ballot)
    const { anchor } = ballot
    const sentAt = this.members.now()
    const asked = this.members.ask({
      members: [anchor],
      send: (store) =>
        store.acquire({ ...request, subscribed: request.subscribed && this.messages.isSubscribed(anchor) }),
      withinMillis: this.members.patienceMillis(request.ttlMillis)
    })
    return Effect.flatMap(asked, ({ failed, got }) => {
      const error = failed.get(anchor)
      if (error?.reason === "Refused") return this.enterElsewhere(ballot, error)
      const acquired = got.get(anchor)
      // The next attempt queues at another member.
      if (acquired === undefined) return Effect.succeed(gone)
      const { answer } = acquired
      switch (answer._tag) {
        case "Granted":
          return Effect.flatMap(
            (request.wait ? elect : electNow)(this.booth, ballot, voteOf(anchor, sentAt, answer)),
            (verdict) => this.onVerdict(ballot, verdict, sentAt, acquired)
          )
        case "Waiting":
          return Effect.succeed({ ...acquired, answer: this.queued(anchor, answer) })
        case "Refused":
          this.ballots.delete(request.token)
          if (this.isInGrace(anchor, answer.blockers[0].holder)) return Effect.succeed(gone)
          return Effect.map(
            isMajorityWith(this.members, anchor, firstClaim(request), request.ttlMillis),
            (isMajority) => isMajority ? acquired : gone
          )
        case "Gone":
          return Effect.succeed(acquired)
      }
    })
  }

  /** Queues at another member, because the anchor refuses for good. */
  private enterElsewhere(ballot: Ballot, error: BackendError): Effect.Effect<Acquired, BackendError> {
    const { anchor, key, request } = ballot
    // The token may have left meanwhile (R47).
    if (!this.booth.isWanted(ballot)) return Effect.succeed(gone)
    if (error.outcome === "Unknown") this.booth.leaveMember(ballot, anchor)
    this.ballots.delete(request.token)
    return this.members.refuse(anchor, key) ? this.enter(request) : Effect.fail(error)
  }

  private onVerdict(
    ballot: Ballot,
    verdict: Verdict,
    sentAt: number,
    acquired: Acquired
  ): Effect.Effect<Acquired, BackendError> {
    const answer = answerOf(this.members, ballot, verdict, sentAt)
    // The next attempt waits until there is a majority. That would not help against a final refusal.
    if (answer._tag === "Failed" && answer.error.reason === "Refused") return Effect.fail(answer.error)
    if (verdict._tag === "Won" && answer._tag === "Held") {
      const { remainingMillis } = answer
      return Effect.succeed(acquiredAs({ _tag: "Granted", remainingMillis, fences: verdict.fences }, acquired))
    }
    if (verdict._tag === "Lost" && !ballot.request.wait && verdict.blocker !== undefined) {
      // The engine does not leave for a refused token, so the store does.
      this.booth.leaveMember(ballot, ballot.anchor)
      this.ballots.delete(ballot.request.token)
      return Effect.succeed(acquiredAs({ _tag: "Refused", blockers: [verdict.blocker] }, acquired))
    }
    return Effect.succeed(answer._tag === "Waiting" && ballot.request.wait ? acquiredAs(answer, acquired) : gone)
  }

  /** R42: a caller does not wait for a restarted member if another one grants new locks. */
  private isInGrace(member: number, holder: Holder | undefined): boolean {
    return holder?.shutBy === "graceAfterRestart" && this.members.noteGrace(member, holder.endsMillis)
  }

  /** Without messages, the waiter must ask every second. It asks after a third of the remaining time. */
  private queued(anchor: number, answer: Waiting): Waiting | Gone {
    if (this.isInGrace(anchor, answer.holder)) return { _tag: "Gone" }
    return this.messages.isSubscribed(anchor)
      ? answer
      : { ...answer, remainingMillis: Math.min(answer.remainingMillis, 3 * unsubscribedHeartbeatMillis) }
  }

  readonly refresh: Store["refresh"] = ({ also = [], items, onEarly, subscribed }) =>
    Effect.suspend(() => {
      const { members } = this
      const sentAt = members.now()
      const ballots = items.map(({ token }) => this.ballots.get(token))
      const asked = new Map(members.numbers.flatMap((member) => {
        const parts = items.flatMap((item, index) => {
          const token = ballots[index]?.nameAt(member)
          return token === undefined ? [] : [{ index, item: { ...item, token } }]
        })
        return parts.length + also.length > 0 ? [[member, parts] as const] : []
      }))
      items.forEach(({ ttlMillis }, index) => ballots[index]?.lasts(ttlMillis))
      const answers = members.ask({
        members: [...asked.keys()],
        send: (store, member) =>
          store.refresh({
            items: defined(asked.get(member), "only members with items are asked").map(({ item }) => item),
            subscribed: subscribed && this.messages.isSubscribed(member),
            also
          }),
        withinMillis: members.patienceMillis(Math.min(...items.map(({ ttlMillis }) => ttlMillis)))
      })
      return Effect.flatMap(answers, ({ failed, got }) => {
        const said = items.map(() => new Map<number, Answer | undefined>())
        const saidOf = (index: number) => defined(said[index], "the index belongs to an item")
        for (const [member, parts] of asked) {
          const error = failed.get(member)
          parts.forEach(({ index }, i) =>
            saidOf(index).set(member, error ? { _tag: "Failed", error } : got.get(member)?.[i])
          )
        }
        const ready = items.map((): Answer | undefined => undefined)
        return Effect.forEach(items, (item, index) =>
          Effect.map(this.summary(item, ballots[index], saidOf(index), sentAt), (answer) => {
            ready[index] = answer
            // Another item can wait for votes for longer than this lease lasts.
            onEarly?.(ready)
            return answer
          }), { concurrency: "unbounded" })
      })
    })

  private summary(item: RefreshItem, ballot: Ballot | undefined, said: Said, sentAt: number): Effect.Effect<Answer> {
    if (ballot === undefined) return Effect.succeed({ _tag: "Gone" })
    if (ballot.fences !== undefined) return Effect.succeed(count(this.booth, ballot, item.target, said, sentAt))
    const { anchor } = ballot
    const answer = said.get(anchor)
    switch (answer?._tag) {
      case "Held": {
        const own = voteOf(anchor, sentAt, { fences: [answer.fence], remainingMillis: answer.remainingMillis })
        return Effect.map(elect(this.booth, ballot, own), (verdict) => answerOf(this.members, ballot, verdict, sentAt))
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
        for (const [token, { reservedUntil: keptUntil }] of this.ballots) {
          if (keptUntil <= now) this.ballots.delete(token)
        }
      }
      return this.leaving.leave(items, ballots)
    })

  readonly lower: Store["lower"] = (target, token, permits) =>
    Effect.suspend((): ReturnType<Store["lower"]> => {
      const { members } = this
      const ballot = this.ballots.get(token)
      if (ballot === undefined) return Effect.succeed({ _tag: "Gone" })
      const sentAt = members.now()
      ballot.lower(target, permits)
      const lowered = members.ask({
        members: members.numbers.filter((member) => ballot.nameAt(member) !== undefined),
        send: (store, member) => store.lower(target, ballot.enter(member), permits),
        withinMillis: members.patienceMillis(ballot.request.ttlMillis)
      })
      return Effect.map(lowered, ({ got: said }) => {
        const answer = ballot.fences === undefined
          ? said.get(ballot.anchor) ?? { _tag: "Gone" }
          : count(this.booth, ballot, target, said, sentAt)
        // A member that missed this would still block other callers. It gets the token again, with fewer permits.
        for (const member of members.numbers) {
          if (answer._tag !== "Held" || said.has(member)) continue
          this.leaving.leaveMember(ballot, member)
          if (ballot.fences !== undefined) this.booth.repairs.later(ballot, member)
        }
        return answer
      })
    })

  readonly raiseFence: Store["raiseFence"] = () => Effect.fail(refused("a quorum agrees on its fences by itself"))

  readonly revoke: Store["revoke"] = (target, fence, asks, from) =>
    Effect.map(
      askMajority(this.members, target, (store) => store.revoke(target, fence, asks, from)),
      (got) => Math.max(...got.values())
    )

  readonly servers: Store["servers"] = Effect.suspend(() => reports(this.members))

  readonly inspect: Store["inspect"] = (target) =>
    Effect.map(
      askMajority(this.members, target, (store) => store.inspect(target)),
      (got) => mergeInspections(this.members, target, got)
    )

  readonly names: Stores["names"] = (from) => namesOf(this.members, from)
}

type LeaveAnswer = Left | Failed

interface LeavingItem {
  /** The index of the item in the request. */
  readonly index: number
  /** With the name that the member knows. */
  readonly item: LeaveItem
}

/** Takes tokens out of all members, and repeats that until each member has confirmed it. */
export class MemberDepartures {
  constructor(readonly members: Members, readonly departures: RetryQueue) {}

  /** Takes a token out of one member, in the background. The member may get it again by another name. */
  leaveMember(ballot: Ballot, member: number): void {
    const token = ballot.nameAt(member)
    if (token === undefined) return
    ballot.exit(member)
    const parts = ballot.claims.map((target, index) => ({ index, item: { target, token } }))
    this.departures.later(this.requestOf(member, parts, this.until(ballot), () => {}))
  }

  /** The latest time at which a member can still know the token. */
  private until(...ballots: ReadonlyArray<Ballot | undefined>): number {
    const { commandTimeoutMillis } = this.members
    return this.members.now() + commandTimeoutMillis + Math.max(0, ...ballots.map((one) => one?.longestMillis ?? 0))
  }

  /**
   * Leaves for several tokens. A token without a ballot comes from an earlier connection, so any member may know it.
   */
  leave(
    items: ReadonlyArray<LeaveItem>,
    ballots: ReadonlyArray<Ballot | undefined>
  ): Effect.Effect<ReadonlyArray<LeaveAnswer>> {
    const { members } = this
    const answers = items.map(() => new Map<number, LeaveAnswer>())
    const departures = members.numbers.flatMap((member) => {
      const parts = items.flatMap((item, index) => {
        const ballot = ballots[index]
        const name = ballot === undefined ? item.token : ballot.nameAt(member)
        return name === undefined ? [] : [{ index, item: { ...item, token: name } }]
      })
      const onAnswer = (index: number, answer: LeaveAnswer) =>
        void defined(answers[index], "the index belongs to an item").set(member, answer)
      const until = this.until(...ballots)
      return parts.length === 0
        ? []
        : [{ member, departure: this.requestOf(member, parts, until, onAnswer) }]
    })
    // A member without a connection gets the leave when it is connected again.
    for (const { member, departure } of departures) if (!members.isOpen(member)) this.departures.later(departure)
    const told = new Map(departures.map(({ member, departure }) => [member, departure]))
    const asked = members.ask({
      members: [...told.keys()].filter((member) => members.isOpen(member)),
      send: (_, member) => this.departures.now(defined(told.get(member), "only members with a leave are asked")),
      withinMillis: members.patienceMillis(Math.max(0, ...ballots.map((ballot) => ballot?.request.ttlMillis ?? 0))),
      // A release does not wait for the slowest member. It waits for the anchor, where the next caller asks first.
      isEnough: () =>
        answers.every((said, index) => {
          const ballot = ballots[index]
          return ballot !== undefined && said.has(ballot.anchor) && countOf("Holder", said.values()) >= members.majority
        })
    })
    return Effect.map(asked, ({ failed }) => {
      const [error] = failed.values()
      return items.map((_, index) => {
        const asked = departures.filter(({ member }) => ballots[index]?.nameAt(member) !== undefined || !ballots[index])
        return this.sum(asked.map(({ member }) => answers[index]?.get(member)), ballots[index], error)
      })
    })
  }

  private requestOf(
    member: number,
    parts: ReadonlyArray<LeavingItem>,
    until: number,
    onAnswer: (index: number, answer: LeaveAnswer) => void
  ): RetriedRequest {
    const { members } = this
    const store: Stores = members.at(member).store
    const beganAt = members.now()
    return {
      until,
      attempt: confirmEach(parts, (parts) => {
        const passed = members.now() - beganAt
        return Effect.map(store.leave(parts.map(({ item }) => aged(item, passed))), (answers) => {
          answers.forEach((answer, i) => onAnswer(defined(parts[i], "a member answers each item once").index, answer))
          return answers
        })
      })
    }
  }

  /**
   * Other callers can get the lock when a majority has removed the token. The other members get the leave in the
   * background.
   */
  private sum(
    answers: ReadonlyArray<LeaveAnswer | undefined>,
    ballot: Ballot | undefined,
    error: BackendError | undefined
  ): LeaveAnswer {
    const { all, majority } = this.members
    const unconfirmed = answers.filter((one) => one?._tag !== "Left").length
    if (error !== undefined && all.length - unconfirmed < majority) return { _tag: "Failed", error }
    const [holders, unsure] = [countOf("Holder", answers), countOf("Unsure", answers) + unconfirmed]
    // R45: a lease that a majority does not know was lost.
    const enough = ballot?.fences === undefined ? 1 : majority
    if (holders >= enough) return { _tag: "Left", was: "Holder" }
    if (countOf("Waiter", answers) > 0) return { _tag: "Left", was: "Waiter" }
    return { _tag: "Left", was: holders + unsure >= enough ? "Unsure" : "Unknown" }
  }
}

const countOf = (was: Left["was"], answers: Iterable<LeaveAnswer | undefined>): number =>
  [...answers].filter((one) => one?._tag === "Left" && one.was === was).length

/** A reservation ends at the same time, however late the member gets the request. */
const aged = (item: LeaveItem, passedMillis: number): LeaveItem =>
  item.reserveMillis === undefined ? item : { ...item, reserveMillis: Math.max(0, item.reserveMillis - passedMillis) }

/** Merges the messages of all members. */
export interface MemberMessages {
  readonly inbox: Inbox<InboxEvent>
  readonly flightInbox: Inbox<FlightEvent>
  /** Whether the messages of a member arrive. */
  readonly isSubscribed: (member: number) => boolean
}

/**
 * Tracks the members whose messages arrive. A minority without messages does not matter, because its waiters ask more
 * often.
 */
class SubscribedMembers {
  readonly members = new Set<number>()

  constructor(readonly majority: number) {}

  notice(member: number, notice: Notice): Notice {
    if (notice._tag === "ServerChanged") return notice
    if (notice._tag === "Subscribed") this.members.add(member)
    else this.members.delete(member)
    return { _tag: this.members.size >= this.majority ? "Subscribed" : "Unsubscribed" }
  }
}

const isNotice = (event: InboxEvent | FlightEvent): event is Notice => !("token" in event)

export const readMessages = (
  members: Members,
  ballots: ReadonlyMap<string, Ballot>,
  flights: Pick<QuorumFlights, "translate">
): Effect.Effect<MemberMessages, never, Scope.Scope> =>
  Effect.gen(function*() {
    const inbox = new Inbox<InboxEvent>()
    const flightInbox = new Inbox<FlightEvent>()
    const [hearing, flightHearing] = [new SubscribedMembers(members.majority), new SubscribedMembers(members.majority)]

    const onEvent = (member: number, event: InboxEvent): void => {
      if (isNotice(event)) return inbox.offer(hearing.notice(member, event))
      const token = tokenOf(event.token)
      const ballot = ballots.get(token)
      const isNews = ballot === undefined || (event._tag === "Granted" || event._tag === "OverLimit"
        ? ballot.anchor === member
        : ballot.isNews(event))
      if (isNews) inbox.offer({ ...event, token })
    }

    const onFlightEvent = (member: number, event: FlightEvent): void => {
      const news = isNotice(event) ? flightHearing.notice(member, event) : flights.translate(member, event)
      if (news !== undefined) flightInbox.offer(news)
    }

    for (const [member, { store }] of members.all.entries()) {
      yield* store.inbox.readBy((event) => onEvent(member, event))
      yield* store.flights.inbox.readBy((event) => onFlightEvent(member, event))
    }
    return { inbox, flightInbox, isSubscribed: (member) => hearing.members.has(member) }
  })
