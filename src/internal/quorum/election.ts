/**
 * Decides which caller holds a lock on several servers. A token queues at one member, its anchor. When the anchor
 * grants it, the process asks the other members for their votes, without waiting in their queues. A majority also
 * agrees on one fence.
 *
 *   granted at the anchor --a majority votes for it, and has its fence--> won
 *     |            ^
 *     | too few    | after a random time
 *     +------------+----others have votes, and queue at another member by now--> it queues there, with a new token
 *
 * Invariants:
 * - Only a token that its anchor has granted asks for votes. So callers with the same anchor never split the votes.
 * - A process that gets too few votes returns them at once, so the last of several anchors always finds a majority
 *   free.
 * - A refused token keeps its grant only at the member where all processes with the same view of the servers queue. So
 *   no two of them wait for each other.
 * - R24 (majorities): before the caller gets the lock, a majority has its fence as the last one. Any later majority
 *   includes one of these members.
 * - The members that are not part of the majority get the lease too, without delaying the caller (`repairs.ts`).
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { BackendError } from "../../DlockError.js"
import { defined } from "../diagnostics/assert.js"
import { mayHaveRun } from "../port/errors.js"
import type { Acquired, AcquireRequest, Answer, InGrace, Refused, Store, Target } from "../port/store.js"
import { isTurnedDown } from "../port/store.js"
import * as Limits from "../timing/limits.js"
import type { Ballot, Vote } from "./ballot.js"
import { remainingOf, voteOf } from "./ballot.js"
import type { Answers, Members } from "./members.js"

export type Verdict =
  | { readonly _tag: "Won"; readonly votes: ReadonlyArray<Vote>; readonly fences: ReadonlyArray<number> }
  /**
   * A majority has answered, and other callers have votes that this one needs. `isHeld`: a majority says that the lock
   * is held.
   */
  | {
    readonly _tag: "Lost"
    readonly refusal: Refused | InGrace | undefined
    readonly isHeld: boolean
    readonly retryMillis: number
  }
  /** The caller must start again. */
  | { readonly _tag: "Moved" }
  /** Too few members answered. */
  | { readonly _tag: "Failed"; readonly error: BackendError }

/** Gives a lease that a majority has just confirmed to another member, in the background. */
export interface Repairs {
  /** For a member that does not have the lease. It gets it for as long as the majority has it. */
  readonly grant: (ballot: Ballot, member: number, remainingMillis: number) => void
  /** For a member that has the lease with other fences. */
  readonly raiseFences: (ballot: Ballot, member: number) => void
  /** Checks the lease again when the member is ready. After a permanent refusal, only the next renewal does. */
  readonly later: (ballot: Ballot, member: number, error?: BackendError) => void
}

export interface ElectionContext {
  readonly members: Members
  readonly random: () => number
  /** Whether the token has not left meanwhile (R47, no retry after a leave). */
  readonly isWanted: (ballot: Ballot) => boolean
  /** Removes the token from a member in the background, retrying until it confirms. */
  readonly leaveMember: (ballot: Ballot, member: number) => void
  readonly repairs: Repairs
}

const isGranted = ({ answer }: Acquired): boolean => answer._tag === "Granted"

const fenceAt = (fences: ReadonlyArray<number>, claim: number): number =>
  defined(fences[claim], "a grant has a fence for each claim")

/** Asks for votes. `own` is the vote of the anchor. */
export const elect = (context: ElectionContext, ballot: Ballot, own: Vote): Effect.Effect<Verdict> =>
  Effect.suspend((): Effect.Effect<Verdict> => {
    if (!context.isWanted(ballot)) return Effect.succeed({ _tag: "Moved" })
    // Two concurrent elections would return each other's grants.
    if (ballot.isElecting) {
      return Effect.succeed({ _tag: "Lost", refusal: undefined, isHeld: false, retryMillis: Limits.voteBackoffMillis })
    }
    ballot.isElecting = true
    return Effect.ensuring(
      vote(context, ballot, own),
      Effect.sync(() => {
        ballot.isElecting = false
      })
    )
  })

/**
 * For a call that does not wait. Other callers can have votes for a moment, so a majority must say that the lock is
 * held.
 */
export const electWithoutQueue = (context: ElectionContext, ballot: Ballot, own: Vote): Effect.Effect<Verdict> =>
  Effect.flatMap(
    elect(context, ballot, own),
    (verdict) =>
      verdict._tag === "Lost" && !verdict.isHeld && ballot.round < Limits.electionsWithoutQueueMax
        ? Effect.delay(electWithoutQueue(context, ballot, own), Duration.millis(verdict.retryMillis))
        : Effect.succeed(verdict)
  )

/** The answer that the engine gets for a verdict. */
export const answerOf = ({ majority }: Members, ballot: Ballot, verdict: Verdict, sentAt: number): Answer => {
  switch (verdict._tag) {
    case "Won":
      return {
        _tag: "Held",
        remainingMillis: remainingOf(verdict.votes, majority, sentAt),
        fence: fenceAt(verdict.fences, 0)
      }
    case "Lost": {
      // The engine refreshes, and so starts the next election, when the lease of this holder ends (R10, dead holders).
      const { refusal } = verdict
      const { fence = 0, metadata = "" } = refusal?._tag === "Refused" && refusal.blockers[0].holder || {}
      const holder = { endsMillis: verdict.retryMillis, fence, metadata }
      return { _tag: "Waiting", remainingMillis: ballot.request.livenessMillis, lastFence: 0, rank: 0, holder }
    }
    case "Moved":
      return { _tag: "Gone" }
    case "Failed":
      return verdict
  }
}

/**
 * The request for the vote of a member. Votes and repairs outlive the engine's own request, so this one is wanted until
 * the token leaves that member (R47, no retry after a leave).
 */
export const requestFor = (
  { isWanted }: Pick<ElectionContext, "isWanted">,
  ballot: Ballot,
  member: number
): AcquireRequest => {
  const token = ballot.nameFor(member)
  return { ...ballot.request, token, isWanted: () => isWanted(ballot) && ballot.nameAt(member) === token }
}

const vote = (context: ElectionContext, ballot: Ballot, own: Vote): Effect.Effect<Verdict> =>
  Effect.suspend(() => {
    const { members } = context
    const sentAt = members.now()
    const fence = Math.max(...own.fences)
    const replies = new Map<number, Reply | "Pending">()
    let onLateReply: ((member: number, reply: Reply) => void) | undefined
    const sent = members.broadcast({
      members: members.indices.filter((member) => member !== own.member),
      send: (store, member) => {
        const request = requestFor(context, ballot, member)
        replies.set(member, "Pending")
        const acquired = store.acquire({ ...request, wait: false, subscribed: true, fence })
        return Effect.flatMap(Effect.result(acquired), (reply) => {
          replies.set(member, reply)
          // A renewal may have given the member the token by another name since.
          if (ballot.nameAt(member) === request.token) onLateReply?.(member, reply)
          return Result.isSuccess(reply) ? Effect.succeed(reply.success) : Effect.fail(reply.failure)
        })
      },
      withinMillis: members.memberTimeoutMillis(ballot.request.ttlMillis),
      isEnough: (got, pending) => {
        const votes = 1 + [...got.values()].filter(isGranted).length
        return votes >= members.majority || votes + pending < members.majority
      }
    })
    return Effect.flatMap(sent, (answers) => {
      const votes = [own]
      for (const [member, { answer }] of answers.received) {
        if (answer._tag === "Granted") votes.push(voteOf(member, sentAt, answer))
      }
      if (votes.length < members.majority) return Effect.sync(() => lose(context, ballot, answers))
      return Effect.map(agree(members, ballot, own, votes), (won) => {
        if (won === undefined) return lose(context, ballot, answers)
        onLateReply = (member, reply) => onOtherReply(context, ballot, won, member, reply)
        for (const member of members.indices) {
          const reply = replies.get(member)
          if (reply === "Pending" || won.votes.some((vote) => vote.member === member)) continue
          if (member === own.member) context.repairs.raiseFences(ballot, member)
          else if (reply === undefined) context.repairs.later(ballot, member)
          else onLateReply(member, reply)
        }
        return won
      })
    })
  })

type Won = Extract<Verdict, { readonly _tag: "Won" }>

type Reply = Result.Result<Acquired, BackendError>

/** Gets the vote of a member whose reply was not part of the majority, unless that reply is a vote already. */
const onOtherReply = (
  { members, repairs }: ElectionContext,
  ballot: Ballot,
  won: Won,
  member: number,
  reply: Reply
): void => {
  if (Result.isFailure(reply)) return repairs.later(ballot, member, reply.failure)
  const { answer } = reply.success
  if (answer._tag === "Granted") return hasFences(won.fences)(answer) ? undefined : repairs.raiseFences(ballot, member)
  if (isTurnedDown(answer)) ballot.forgetName(member)
  repairs.grant(ballot, member, remainingOf(won.votes, members.majority, members.now()))
}

const lose = (context: ElectionContext, ballot: Ballot, answers: Answers<Acquired>): Verdict => {
  const { members, random } = context
  const { anchor, key } = ballot
  const refusals: Array<Refused | InGrace> = []
  for (const member of members.indices) {
    if (member === anchor || ballot.nameAt(member) === undefined) continue
    const answer = answers.received.get(member)?.answer
    if (isTurnedDown(answer)) refusals.push(answer)
    if (isTurnedDown(answer) || answers.failed.get(member)?.outcome === "NotApplied") ballot.forgetName(member)
    else context.leaveMember(ballot, member)
  }
  const error = members.noQuorumError(key, answers)
  const [refusal] = refusals
  if (refusal !== undefined && members.anchorOf(key) !== anchor) return { _tag: "Moved" }
  // The anchor has answered too.
  if (1 + answers.received.size < members.majority) return { _tag: "Failed", error }
  const retryMillis = random() * Math.min(Limits.voteBackoffMillisMax, Limits.voteBackoffMillis * 2 ** ballot.round++)
  return { _tag: "Lost", refusal, isHeld: refusals.length >= members.majority, retryMillis }
}

export const hasFences = (fences: ReadonlyArray<number>) => (vote: Pick<Vote, "fences">): boolean =>
  vote.fences.every((fence, claim) => fence === fences[claim])

/**
 * R24 (majorities): makes a majority have the same fence, usually that of the anchor. Returns undefined if too few
 * members can have it.
 */
const agree = (
  members: Members,
  ballot: Ballot,
  own: Vote,
  votes: ReadonlyArray<Vote>
): Effect.Effect<Won | undefined> => {
  const isOwn = hasFences(own.fences)
  const won = (votes: ReadonlyArray<Vote>, fences: ReadonlyArray<number>): Won | undefined => {
    if (votes.length < members.majority) return undefined
    ballot.fences = fences
    ballot.round = 0
    return { _tag: "Won", votes, fences }
  }
  if (votes.filter(isOwn).length >= members.majority) {
    return Effect.sync(() => won(votes.filter(isOwn), own.fences))
  }
  const fences = ballot.claims.map((_, claim) => Math.max(...votes.map((vote) => fenceAt(vote.fences, claim))))
  const isRaised = hasFences(fences)
  const behind = votes.filter((vote) => !isRaised(vote))
  const ahead = votes.length - behind.length
  const raised = members.broadcast({
    members: behind.map(({ member }) => member),
    send: (store, member) => raiseFences(store, ballot, ballot.nameFor(member), fences),
    withinMillis: members.memberTimeoutMillis(ballot.request.ttlMillis),
    isEnough: (got) => ahead + [...got.values()].filter(Boolean).length >= members.majority
  })
  return Effect.map(
    raised,
    ({ received }) => won(votes.filter((vote) => isRaised(vote) || received.get(vote.member) === true), fences)
  )
}

/** Sets the fences of a token at a member. Returns whether the member has them now. */
export const raiseFences = (
  store: Store,
  { claims }: Ballot,
  name: string,
  fences: ReadonlyArray<number>
): Effect.Effect<boolean, BackendError> =>
  Effect.map(
    Effect.all(claims.map((claim, i) => store.raiseFence(claim, name, fenceAt(fences, i))), {
      concurrency: "unbounded"
    }),
    (answers) => answers.every(({ _tag }) => _tag === "Held")
  )

/** The answers of the members that were asked about a token. `undefined` stands for no answer. */
export type MemberAnswers = ReadonlyMap<number, Answer | undefined>

/**
 * Counts the members that still have a won token, and repairs the others. R24 (majorities): a member with another fence
 * does not count until it has the right one.
 */
export const countVotes = (
  context: ElectionContext,
  ballot: Ballot,
  target: Target,
  byMember: MemberAnswers,
  sentAt: number
): Answer => {
  const { majority } = context.members
  const fence = ballot.fences?.[ballot.claims.findIndex(({ key, kind }) => key === target.key && kind === target.kind)]
  const votes: Array<Vote> = []
  let unknown = 0
  let error = context.members.tooFewAnswers()
  for (const [member, answer] of byMember) {
    if (answer?._tag === "Held" && answer.fence === fence) {
      votes.push(voteOf(member, sentAt, { fences: [fence], remainingMillis: answer.remainingMillis }))
    } else if (answer?._tag !== "Gone") {
      unknown++
      if (answer?._tag === "Failed") error = answer.error
    }
  }
  if (votes.length + unknown < majority) return { _tag: "Gone" }
  // The members that did not answer may have renewed the lease.
  if (votes.length < majority || fence === undefined) return { _tag: "Failed", error: mayHaveRun(error) }
  const remainingMillis = remainingOf(votes, majority, sentAt)
  // Repairs come last. A token without a majority was lost, and must not get another one.
  for (const member of context.members.indices) {
    const answer = byMember.get(member)
    if (answer?._tag === "Held") {
      if (answer.fence !== fence) context.repairs.raiseFences(ballot, member)
    } else if (answer?._tag === "Gone" || !byMember.has(member)) {
      context.repairs.grant(ballot, member, remainingMillis)
    } else {
      context.repairs.later(ballot, member, answer?._tag === "Failed" ? answer.error : undefined)
    }
  }
  return { _tag: "Held", remainingMillis, fence }
}
