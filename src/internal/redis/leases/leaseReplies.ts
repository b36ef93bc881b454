/** Turns the replies of the scripts for leases into the answers of the store port. */
import * as Arr from "effect/Array"
import { defined } from "../../diagnostics/assert.js"
import type { AcquireAnswer, Acquired, Answer, Claim, Failed, Holder, Left, Target, Waiting } from "../../port/store.js"
import * as Lua from "../lua/generated.js"
import { refusal } from "../sending/request.js"

/** The lock of a request that its reply names by an index. */
export const targetAt = <A extends Target>(targets: ReadonlyArray<A>, index: number): A =>
  defined(targets[index], "a reply names a lock of its request")

const isGrace = ({ endsMillis, fence }: Lua.Blocker | Lua.Waiting): boolean => endsMillis >= 0 && fence === 0

/** The lease that ends first, if there is one. */
const holderOf = ({ endsMillis, fence, metadata }: Lua.Blocker | Lua.Waiting): Holder | undefined =>
  fence === 0
    ? undefined
    : fence > 0
    ? { endsMillis, fence, metadata }
    : { endsMillis, fence: -fence, metadata, shutBy: "lockDelay" }

type AcquireReply = Lua.Granted | Lua.Waiting | Lua.Refused | Lua.Gone

const acquireAnswer = (reply: AcquireReply, claims: ReadonlyArray<Claim>): AcquireAnswer => {
  if (reply._tag === "Waiting") return waitingOf(reply)
  if (reply._tag !== "Refused") return reply
  const blockers = reply.blockers.filter((blocker) => !isGrace(blocker)).map((blocker) => ({
    key: targetAt(claims, blocker.claim).key,
    holder: holderOf(blocker)
  }))
  if (Arr.isArrayNonEmpty(blockers)) return { _tag: "Refused", blockers }
  const [grace] = reply.blockers
  return grace ? { _tag: "InGrace", graceMillis: grace.endsMillis } : { _tag: "Gone" }
}

export const acquiredOf = (reply: AcquireReply | Lua.Noted, claims: ReadonlyArray<Claim>): Acquired => {
  if (reply._tag !== "Noted") {
    return { answer: acquireAnswer(reply, claims), formerLimits: [] }
  }
  return {
    answer: acquireAnswer(reply.answer, claims),
    formerLimits: reply.formerLimits.map(({ claim, limit }) => ({ claim: targetAt(claims, claim), limit }))
  }
}

const waitingOf = (reply: Lua.Waiting): Waiting => ({
  _tag: "Waiting",
  remainingMillis: reply.remainingMillis,
  lastFence: reply.lastFence,
  rank: reply.rank,
  holder: holderOf(reply),
  ...isGrace(reply) && { graceMillis: reply.endsMillis }
})

export const answerOf = (reply: Lua.Held | Lua.Waiting | Lua.Gone | Lua.Failed): Answer => {
  if (reply._tag === "Waiting") return waitingOf(reply)
  return reply._tag === "Failed" ? { _tag: "Failed", error: refusal(Lua.refresh, reply.message) } : reply
}

/** `isSure` is false if the command may have run twice. */
export const leftOf = (reply: Lua.Holder | Lua.Waiter | Lua.Absent | Lua.Failed, isSure: boolean): Left | Failed =>
  reply._tag === "Failed"
    ? { _tag: "Failed", error: refusal(Lua.leave, reply.message) }
    : { _tag: "Left", was: isSure ? reply._tag : "Unsure" }

/** Follows the answers in the reply to a batch. */
export type Note = Lua.Unsettled | Lua.Told

const isNote = (reply: { readonly _tag: string }): reply is Note => reply._tag === "Unsettled" || reply._tag === "Told"

export const notesOf = (replies: ReadonlyArray<{ readonly _tag: string }>): ReadonlyArray<Note> =>
  replies.filter(isNote)

export const withoutNotes = <A extends { readonly _tag: string }>(replies: ReadonlyArray<A | Note>): ReadonlyArray<A> =>
  replies.filter((reply): reply is A => !isNote(reply))
