/** Releases on a quorum. The caller waits for a majority, and the other members follow in the background. */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import { defined } from "../diagnostics/assert.js"
import type { Failed, LeaveItem, Left } from "../port/store.js"
import type { Stores } from "../port/stores.js"
import type { WaitGroup } from "../runtime/waitGroup.js"
import type { RetriedRequest, RetryQueue } from "../timing/retryQueue.js"
import { confirmEach } from "../timing/retryQueue.js"
import type { Ballot } from "./ballot.js"
import type { Members } from "./members.js"

type LeaveAnswer = Left | Failed

interface LeavingItem {
  /** The index of the item in the request. */
  readonly index: number
  /** With the name that the member knows. */
  readonly item: LeaveItem
}

/** Removes tokens from all members, and retries until each member has confirmed it. */
export class MemberLeaves {
  constructor(readonly members: Members, readonly retryQueue: RetryQueue) {}

  /** Removes a token from one member, in the background. The member may get it again under another name. */
  leaveMember(ballot: Ballot, member: number, work?: WaitGroup): void {
    const token = ballot.nameAt(member)
    if (token === undefined) return
    ballot.forgetName(member)
    const parts = ballot.claims.map((target, index) => ({ index, item: { target, token } }))
    this.retryQueue.later(this.requestOf(member, parts, this.until(ballot), () => {}), work)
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
    const requests = members.indices.flatMap((member) => {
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
        : [{ member, request: this.requestOf(member, parts, until, onAnswer) }]
    })
    // A member without a connection gets the leave when it is connected again.
    for (const { member, request } of requests) if (!members.isOpen(member)) this.retryQueue.later(request)
    const requestByMember = new Map(requests.map(({ member, request }) => [member, request]))
    const sent = members.broadcast({
      members: [...requestByMember.keys()].filter((member) => members.isOpen(member)),
      send: (_, member) =>
        this.retryQueue.now(defined(requestByMember.get(member), "only members with a leave get a request")),
      withinMillis: members.memberTimeoutMillis(
        Math.max(0, ...ballots.map((ballot) => ballot?.request.ttlMillis ?? 0))
      ),
      // A release does not wait for the slowest member. It waits for the anchor, where the next caller's request goes
      // first.
      isEnough: () =>
        answers.every((byMember, index) => {
          const ballot = ballots[index]
          return ballot !== undefined && byMember.has(ballot.anchor) &&
            countOf("Holder", byMember.values()) >= members.majority
        })
    })
    return Effect.map(sent, ({ failed }) => {
      const [error] = failed.values()
      return items.map((_, index) => {
        const relevant = requests.filter(({ member }) =>
          ballots[index]?.nameAt(member) !== undefined || !ballots[index]
        )
        return this.mergeAnswers(relevant.map(({ member }) => answers[index]?.get(member)), ballots[index], error)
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
        return Effect.map(store.leave(parts.map(({ item }) => withElapsed(item, passed))), (answers) => {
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
  private mergeAnswers(
    answers: ReadonlyArray<LeaveAnswer | undefined>,
    ballot: Ballot | undefined,
    error: BackendError | undefined
  ): LeaveAnswer {
    const { all, majority } = this.members
    const unconfirmed = answers.filter((one) => one?._tag !== "Left").length
    if (error !== undefined && all.length - unconfirmed < majority) return { _tag: "Failed", error }
    const [holders, unsure] = [countOf("Holder", answers), countOf("Unsure", answers) + unconfirmed]
    // R45 (loss found on release): a lease that a majority does not know was lost.
    const enough = ballot?.fences === undefined ? 1 : majority
    if (holders >= enough) return { _tag: "Left", was: "Holder" }
    if (countOf("Waiter", answers) > 0) return { _tag: "Left", was: "Waiter" }
    return { _tag: "Left", was: holders + unsure >= enough ? "Unsure" : "Absent" }
  }
}

const countOf = (was: Left["was"], answers: Iterable<LeaveAnswer | undefined>): number =>
  [...answers].filter((one) => one?._tag === "Left" && one.was === was).length

/** A reservation ends at the same time, however late the member gets the request. */
const withElapsed = (item: LeaveItem, passedMillis: number): LeaveItem =>
  item.reserveMillis === undefined ? item : { ...item, reserveMillis: Math.max(0, item.reserveMillis - passedMillis) }
