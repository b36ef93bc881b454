/** Converts the replies of scripts to the answers of the store port. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import { BackendError } from "../../DlockError.js"
import { said } from "../port/errors.js"
import type {
  AcquireAnswer,
  Acquired,
  Answer,
  Claim,
  Failed,
  Holder,
  Inspection,
  Left,
  Store,
  Waiting
} from "../port/leaseStore.js"
import { heldMillis } from "../port/leaseStore.js"
import { classify } from "./connection/failure.js"
import * as Lua from "./lua/generated.js"
import type { Script } from "./script.js"

/** The lease that ends first, if there is one. */
const holderOf = ({ endsMillis, fence, metadata }: Lua.Blocker | Lua.Waiting): Holder | undefined =>
  endsMillis < 0
    ? undefined
    : fence > 0
    ? { endsMillis, fence, metadata }
    : { endsMillis, fence: Math.abs(fence), metadata, shutBy: fence < 0 ? "lockDelay" : "graceAfterRestart" }

/** The error for one refused item of a batch. It is the same as for a single command. */
export const refusal = (
  { locate, name }: Pick<Script<never, unknown>, "locate" | "name">,
  words: string
): BackendError =>
  new BackendError({ operation: name, ...classify(Object.assign(said(words), { name: "ReplyError" }), locate) })

/** The errors of the items of a batch that have failed. */
export const failures = (replies: ReadonlyArray<{ readonly _tag: string } | Lua.Failed>): ReadonlyArray<string> =>
  replies.flatMap((reply) => "words" in reply ? [reply.words] : [])

/** The error of a command that was late twice, although the process had learned the server's time in between (R3). */
export const tooLate = (operation: string): BackendError =>
  new BackendError({
    operation,
    reason: "Timeout",
    outcome: "NotApplied",
    cause: said("the server's clock is ahead of what it showed before")
  })

export type AcquireReply = Lua.Granted | Lua.Waiting | Lua.Refused | Lua.Gone

const acquireAnswer = (reply: AcquireReply, claims: ReadonlyArray<Claim>): AcquireAnswer => {
  if (reply._tag === "Waiting") return waiting(reply)
  if (reply._tag !== "Refused") return reply
  const blockers = reply.blockers.map((blocker) => ({
    key: claims[blocker.claim]?.key ?? "",
    holder: holderOf(blocker)
  }))
  return Arr.isArrayNonEmpty(blockers) ? { _tag: "Refused", blockers } : { _tag: "Gone" }
}

const nothing: ReadonlyArray<never> = []

export const acquired = (reply: AcquireReply | Lua.Noted, claims: ReadonlyArray<Claim>): Acquired => {
  if (reply._tag !== "Noted") {
    return { answer: acquireAnswer(reply, claims), formerLimits: nothing }
  }
  return {
    answer: acquireAnswer(reply.answer, claims),
    formerLimits: reply.formerLimits.flatMap(({ claim: index, limit }) => {
      const claim = claims[index]
      return claim ? [{ claim, limit }] : []
    })
  }
}

/** Returns a refusal after its token has left. If the leave fails, this fails too, and the engine repeats the leave. */
export const afterLeaving = (
  leave: ReturnType<Store["leave"]>,
  acquired: Acquired
): Effect.Effect<Acquired, BackendError> =>
  Effect.flatMap(leave, (answers) => {
    const failure = answers.find((one) => one._tag === "Failed")
    return failure ? Effect.fail(failure.error) : Effect.succeed(acquired)
  })

const waiting = (reply: Lua.Waiting): Waiting => ({
  _tag: "Waiting",
  remainingMillis: reply.remainingMillis,
  lastFence: reply.lastFence,
  rank: reply.rank,
  holder: holderOf(reply)
})

export const answerOf = (reply: Lua.Held | Lua.Waiting | Lua.Gone | Lua.Failed): Answer => {
  if (reply._tag === "Waiting") return waiting(reply)
  return reply._tag === "Failed" ? { _tag: "Failed", error: refusal(Lua.refresh, reply.words) } : reply
}

/** `isSure` is false if the command may have run twice. */
export const leftOf = (reply: Lua.Holder | Lua.Waiter | Lua.Unknown | Lua.Failed, isSure: boolean): Left | Failed =>
  reply._tag === "Failed"
    ? { _tag: "Failed", error: refusal(Lua.leave, reply.words) }
    : { _tag: "Left", was: isSure ? reply._tag : "Unsure" }

/** Joins the parts of an inspection. A holder that was renewed between two parts is in both. */
export const inspection = (parts: ReadonlyArray<readonly [serverMillis: number, Lua.Seen]>): Inspection => {
  const holders = new Map(
    parts.flatMap(([serverMillis, seen]) =>
      seen.holders.map(({ delayMillis, fence, kept, limit, metadata, permits, remainingMillis }) =>
        [fence, {
          fence,
          permits,
          limit,
          heldMillis: heldMillis(fence, serverMillis),
          remainingMillis,
          delayMillis,
          isKept: kept === 1,
          metadata
        }] as const
      )
    )
  )
  const [, last] = parts[parts.length - 1] ?? []
  return {
    limit: last?.limit ?? 1,
    used: [...holders.values()].reduce((used, { permits }) => used + permits, 0),
    waiting: parts.reduce((waiting, [, seen]) => waiting + seen.waiting, 0),
    lastFence: last?.lastFence ?? 0,
    holders: [...holders.values()]
  }
}

/** Follows the answers in the reply to a batch. */
export type Note = Lua.Unsettled | Lua.Told

export const isNote = (reply: { readonly _tag: string }): reply is Note =>
  reply._tag === "Unsettled" || reply._tag === "Told"
