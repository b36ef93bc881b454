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
 * - A process returns its votes at once if they are too few. So the last of several anchors always finds a majority
 *   free.
 * - A refused token keeps its grant only at the member where all processes with the same view of the servers queue. So
 *   no two of them wait for each other.
 * - R24: before the caller gets the lock, a majority has its fence as the last one. Any later majority includes one of
 *   these members.
 * - The members that are not part of the majority get the lease too, without delaying the caller (`repairs.ts`).
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { BackendError } from "../../DlockError.js"
import { defined } from "../assert.js"
import * as Limits from "../engine/limits.js"
import { mayHaveRun } from "../port/errors.js"
import type { Acquired, AcquireRequest, Answer, Blocker, Claim, InboxEvent, Store, Target } from "../port/store.js"
import type { Answers, Members } from "./members.js"
import { silent } from "./members.js"

export type Verdict =
  | { readonly _tag: "Won"; readonly votes: ReadonlyArray<Vote>; readonly fences: ReadonlyArray<number> }
  /**
   * A majority has answered, and other callers have votes that this one needs. `isHeld`: a majority says that the lock
   * is held.
   */
  | {
    readonly _tag: "Lost"
    readonly blocker: Blocker | undefined
    readonly isHeld: boolean
    readonly againMillis: number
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
  readonly raise: (ballot: Ballot, member: number) => void
  /** Checks the lease again when the member is ready. After a final refusal, only the next renewal does. */
  readonly later: (ballot: Ballot, member: number, error?: BackendError) => void
}

export interface Booth {
  readonly members: Members
  readonly random: () => number
  /** Whether the token has not left meanwhile (R47). */
  readonly isWanted: (ballot: Ballot) => boolean
  /** Takes the token out of a member, in the background until that is confirmed. */
  readonly leaveMember: (ballot: Ballot, member: number) => void
  readonly repairs: Repairs
}

const isGranted = ({ answer }: Acquired): boolean => answer._tag === "Granted"

const fenceAt = (fences: ReadonlyArray<number>, claim: number): number =>
  defined(fences[claim], "a grant has a fence for each claim")

/** Asks for votes. `own` is the vote of the anchor. */
export const elect = (booth: Booth, ballot: Ballot, own: Vote): Effect.Effect<Verdict> =>
  Effect.suspend((): Effect.Effect<Verdict> => {
    if (!booth.isWanted(ballot)) return Effect.succeed({ _tag: "Moved" })
    // Two votes at the same time would return each other's grants.
    if (ballot.isVotedOn) {
      return Effect.succeed({ _tag: "Lost", blocker: undefined, isHeld: false, againMillis: Limits.voteAgainMillis })
    }
    ballot.isVotedOn = true
    return Effect.ensuring(
      vote(booth, ballot, own),
      Effect.sync(() => {
        ballot.isVotedOn = false
      })
    )
  })

/**
 * For a call that does not wait. Other callers can have votes for a moment, so a majority must say that the lock is
 * held.
 */
export const electNow = (booth: Booth, ballot: Ballot, own: Vote): Effect.Effect<Verdict> =>
  Effect.flatMap(
    elect(booth, ballot, own),
    (verdict) =>
      verdict._tag === "Lost" && !verdict.isHeld && ballot.round < Limits.votesOfOneTry
        ? Effect.delay(electNow(booth, ballot, own), Duration.millis(verdict.againMillis))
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
      // The engine asks again when the lease of this holder ends (R10).
      const { fence = 0, metadata = "" } = verdict.blocker?.holder ?? {}
      const holder = { endsMillis: verdict.againMillis, fence, metadata }
      return { _tag: "Waiting", remainingMillis: ballot.request.livenessMillis, lastFence: 0, rank: 0, holder }
    }
    case "Moved":
      return { _tag: "Gone" }
    case "Failed":
      return verdict
  }
}

const vote = (booth: Booth, ballot: Ballot, own: Vote): Effect.Effect<Verdict> =>
  Effect.suspend(() => {
    const { members } = booth
    const sentAt = members.now()
    const fence = Math.max(...own.fences)
    const replies = new Map<number, Reply | "Pending">()
    let onLateReply: ((member: number, reply: Reply) => void) | undefined
    const asked = members.ask({
      members: members.numbers.filter((member) => member !== own.member),
      send: (store, member) => {
        const token = ballot.enter(member)
        replies.set(member, "Pending")
        const acquired = store.acquire({ ...ballot.request, token, wait: false, subscribed: true, fence })
        return Effect.flatMap(Effect.result(acquired), (reply) => {
          replies.set(member, reply)
          // A renewal may have given the member the token by another name since.
          if (ballot.nameAt(member) === token) onLateReply?.(member, reply)
          return Result.isSuccess(reply) ? Effect.succeed(reply.success) : Effect.fail(reply.failure)
        })
      },
      withinMillis: members.patienceMillis(ballot.request.ttlMillis),
      isEnough: (got, pending) => {
        const votes = 1 + [...got.values()].filter(isGranted).length
        return votes >= members.majority || votes + pending < members.majority
      }
    })
    return Effect.flatMap(asked, (answers) => {
      const votes = [own]
      for (const [member, { answer }] of answers.got) {
        if (answer._tag === "Granted") votes.push(voteOf(member, sentAt, answer))
      }
      if (votes.length < members.majority) return Effect.sync(() => lose(booth, ballot, answers))
      return Effect.map(agree(members, ballot, own, votes), (won) => {
        if (won === undefined) return lose(booth, ballot, answers)
        onLateReply = (member, reply) => complete(booth, ballot, won, member, reply)
        for (const member of members.numbers) {
          const reply = replies.get(member)
          if (reply === "Pending" || won.votes.some((vote) => vote.member === member)) continue
          if (member === own.member) booth.repairs.raise(ballot, member)
          else if (reply === undefined) booth.repairs.later(ballot, member)
          else onLateReply(member, reply)
        }
        return won
      })
    })
  })

type Won = Extract<Verdict, { readonly _tag: "Won" }>

type Reply = Result.Result<Acquired, BackendError>

/** Gets the vote of a member whose reply was not part of the majority, unless that reply is a vote already. */
const complete = ({ members, repairs }: Booth, ballot: Ballot, won: Won, member: number, reply: Reply): void => {
  if (Result.isFailure(reply)) return repairs.later(ballot, member, reply.failure)
  const { answer } = reply.success
  if (answer._tag === "Granted") return has(won.fences)(answer) ? undefined : repairs.raise(ballot, member)
  if (answer._tag === "Refused") ballot.exit(member)
  repairs.grant(ballot, member, remainingOf(won.votes, members.majority, members.now()))
}

const lose = (booth: Booth, ballot: Ballot, answers: Answers<Acquired>): Verdict => {
  const { members, random } = booth
  const { anchor, key } = ballot
  const blockers: Array<Blocker> = []
  for (const member of members.numbers) {
    if (member === anchor || ballot.nameAt(member) === undefined) continue
    const answer = answers.got.get(member)?.answer
    if (answer?._tag === "Refused") blockers.push(answer.blockers[0])
    if (answer?._tag === "Refused" || answers.failed.get(member)?.outcome === "NotApplied") ballot.exit(member)
    else booth.leaveMember(ballot, member)
  }
  const error = members.whyFew(key, answers)
  const [blocker] = blockers
  if (blocker !== undefined && members.anchorOf(key) !== anchor) return { _tag: "Moved" }
  // The anchor has answered too.
  if (1 + answers.got.size < members.majority) return { _tag: "Failed", error }
  const againMillis = random() * Math.min(Limits.voteAgainMillisMax, Limits.voteAgainMillis * 2 ** ballot.round++)
  return { _tag: "Lost", blocker, isHeld: blockers.length >= members.majority, againMillis }
}

export const has = (fences: ReadonlyArray<number>) => (vote: Pick<Vote, "fences">): boolean =>
  vote.fences.every((fence, claim) => fence === fences[claim])

/**
 * R24: makes a majority have the same fence, usually that of the anchor. Returns undefined if too few members can have
 * it.
 */
const agree = (
  members: Members,
  ballot: Ballot,
  own: Vote,
  votes: ReadonlyArray<Vote>
): Effect.Effect<Won | undefined> => {
  const isOwn = has(own.fences)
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
  const isRaised = has(fences)
  const behind = votes.filter((vote) => !isRaised(vote))
  const ahead = votes.length - behind.length
  const raised = members.ask({
    members: behind.map(({ member }) => member),
    send: (store, member) => raise(store, ballot, ballot.enter(member), fences),
    withinMillis: members.patienceMillis(ballot.request.ttlMillis),
    isEnough: (got) => ahead + [...got.values()].filter(Boolean).length >= members.majority
  })
  return Effect.map(
    raised,
    ({ got }) => won(votes.filter((vote) => isRaised(vote) || got.get(vote.member) === true), fences)
  )
}

/** Sets the fences of a token at a member. Returns whether the member has them now. */
export const raise = (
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

/** What this process knows about one token: where it queues, and which members have voted for it. */

/**
 * The grant of one member for every claim. The votes of a majority are a lease, which lasts as long as a majority has
 * it.
 */
export interface Vote {
  readonly member: number
  readonly fences: ReadonlyArray<number>
  readonly remainingMillis: number
  /** Local time at which the vote ends, as far as two clocks agree. */
  readonly endsAt: number
}

const mark = "~"

/** The token of the engine, from the name that a member knows. */
export const tokenOf = (name: string): string => {
  const end = name.lastIndexOf(mark)
  return end < 0 ? name : name.slice(0, end)
}

/** The claim whose key decides where a request queues. */
export const firstClaim = ({ claims }: AcquireRequest): Claim => defined(claims[0], "a request has a claim")

export class Ballot {
  /** The name of the token at each member that may know it. */
  private readonly names = new Map<number, string>()
  /** One for each claim, once a majority has voted. */
  fences: ReadonlyArray<number> | undefined
  claims: ReadonlyArray<Claim>
  longestMillis: number
  /** Local time until which the members reserve the key after the token has left. */
  reservedUntil = Infinity
  /** Whether a vote is running, and how many were lost. */
  isVotedOn = false
  round = 0
  /** Members that are getting the token again. */
  readonly repairing = new Set<number>()
  /** How often this process has checked on missing votes since it last got one. */
  checks = 0
  private made = 0
  private readonly messages = new Set<string>()

  constructor(
    readonly request: AcquireRequest,
    /** The member where the token queues. The others are asked for votes once this one has granted it. */
    readonly anchor: number
  ) {
    this.claims = request.claims
    this.longestMillis = request.ttlMillis
    this.names.set(anchor, request.token)
  }

  get key(): string {
    return firstClaim(this.request).key
  }

  nameAt(member: number): string | undefined {
    return this.names.get(member)
  }

  /**
   * Returns the name to send to a member. A member that the token has left gets a new name, because a late copy of the
   * leave may still arrive (R11).
   */
  enter(member: number): string {
    const known = this.names.get(member)
    if (known !== undefined) return known
    const name = this.made === 0 ? this.request.token : `${this.request.token}${mark}${this.made}`
    this.names.set(member, name)
    return name
  }

  /** Forgets the name of the token at a member. The member does not know the token, or gets a leave for it. */
  exit(member: number): void {
    this.names.delete(member)
    this.made++
  }

  /** A member was asked to keep the token for that long. */
  lasts(millis: number): void {
    this.longestMillis = Math.max(this.longestMillis, millis)
  }

  /** Lowers the number of requested permits. */
  lower({ key, kind }: Target, permits: number): void {
    this.claims = this.claims.map((claim) =>
      claim.key === key && claim.kind === kind ? { ...claim, permits: Math.min(claim.permits, permits) } : claim
    )
  }

  /** Whether a message is new. All members send the same one. */
  isNews({ _tag, fence }: Extract<InboxEvent, { readonly _tag: "Revoked" | "Asked" }>): boolean {
    const { size } = this.messages
    return this.messages.add(`${_tag} ${fence}`).size > size
  }
}

/** How long a majority of the votes lasts, counted from `askedAt`. */
export const remainingOf = (votes: ReadonlyArray<Vote>, majority: number, askedAt: number): number => {
  const last = defined([...votes].sort((a, b) => b.endsAt - a.endsAt)[majority - 1], "a lease has a majority")
  return Math.floor(Math.min(last.endsAt - askedAt, Math.max(...votes.map(({ remainingMillis }) => remainingMillis))))
}

export const voteOf = (
  member: number,
  sentAt: number,
  { fences, remainingMillis }: { readonly fences: ReadonlyArray<number>; readonly remainingMillis: number }
): Vote => ({ member, fences, remainingMillis, endsAt: sentAt + remainingMillis })

/** The answers of the members that were asked about a token. `undefined` stands for no answer. */
export type Said = ReadonlyMap<number, Answer | undefined>

/**
 * Counts the members that still have a won token, and repairs the others. R24: a member with another fence does not
 * count until it has the right one.
 */
export const count = (booth: Booth, ballot: Ballot, target: Target, said: Said, sentAt: number): Answer => {
  const { majority } = booth.members
  const fence = ballot.fences?.[ballot.claims.findIndex(({ key, kind }) => key === target.key && kind === target.kind)]
  const votes: Array<Vote> = []
  let unknown = 0
  let error = silent()
  for (const [member, answer] of said) {
    if (answer?._tag === "Held" && answer.fence === fence) {
      votes.push(voteOf(member, sentAt, { fences: [fence], remainingMillis: answer.remainingMillis }))
    } else if (answer?._tag !== "Gone") {
      unknown++
      if (answer?._tag === "Failed") error = answer.error
    }
  }
  if (votes.length + unknown < majority) return { _tag: "Gone" }
  // The other members may have done it.
  if (votes.length < majority || fence === undefined) return { _tag: "Failed", error: mayHaveRun(error) }
  const remainingMillis = remainingOf(votes, majority, sentAt)
  // Repairs come last. A token without a majority was lost, and must not get another one.
  for (const member of booth.members.numbers) {
    const answer = said.get(member)
    if (answer?._tag === "Held") {
      if (answer.fence !== fence) booth.repairs.raise(ballot, member)
    } else if (answer?._tag === "Gone" || !said.has(member)) {
      booth.repairs.grant(ballot, member, remainingMillis)
    } else {
      booth.repairs.later(ballot, member, answer?._tag === "Failed" ? answer.error : undefined)
    }
  }
  return { _tag: "Held", remainingMillis, fence }
}
