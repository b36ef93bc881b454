/** Requests to a quorum that need no election, such as inspections and listings. */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import type { CronAnswer, CronOffer } from "../port/cronRecord.js"
import { further, laterPause } from "../port/cronRecord.js"
import type { ServerReport, Target } from "../port/store.js"
import type { Page, Stores } from "../port/stores.js"
import * as Limits from "../timing/limits.js"
import type { Answers, Members } from "./members.js"

/** Sends a request to all members, and fails if fewer than a majority answer. */
const queryAll = <A>(
  members: Members,
  key: string,
  send: (store: Stores) => Effect.Effect<A, BackendError>
): Effect.Effect<Answers<A>, BackendError> => {
  const sent = members.broadcast({ members: members.indices, send, withinMillis: Limits.minorityMillis })
  return Effect.andThen(
    members.ready(key),
    Effect.flatMap(
      sent,
      (answers) =>
        answers.received.size >= members.majority
          ? Effect.succeed(answers)
          : Effect.fail(members.noQuorumError(key, answers))
    )
  )
}

export const queryMajority = <A>(
  members: Members,
  { key }: { readonly key: string },
  send: (store: Stores) => Effect.Effect<A, BackendError>
): Effect.Effect<ReadonlyMap<number, A>, BackendError> =>
  Effect.map(queryAll(members, key, send), ({ received }) => received)

/**
 * R70 (cron records): any two majorities share a member, so the furthest answer includes every offer that counted. The
 * time is one that a majority has reached, so that a single fast clock starts no tick. The same overlap shows the latest
 * pause (R93, pauses).
 */
export const advance = (members: Members, key: string, offer?: CronOffer): Effect.Effect<CronAnswer, BackendError> =>
  Effect.map(queryMajority(members, { key }, (store) => store.advance(key, offer)), (received) => {
    const answers = [...received.values()]
    const now = Math.min(...answers.map(({ now }) => now).sort((a, b) => b - a).slice(0, members.majority))
    const accepted = answers.filter(({ isOffered }) => isOffered).length >= members.majority ? offer?.record : undefined
    const record = answers.map(({ record }) => record).reduce(further, accepted)
    const pause = answers.map(({ pause }) => pause).reduce(laterPause)
    return { now, record, isOffered: accepted !== undefined && record === accepted, pause }
  })

/** What each member reports about itself, or why it does not. */
export const reports = (members: Members): Effect.Effect<ReadonlyArray<ServerReport>, BackendError> =>
  Effect.map(
    queryAll(members, "", ({ servers }) => servers),
    ({ failed, received }) =>
      members.all.flatMap(({ name }, member): ReadonlyArray<ServerReport> => {
        const failure = failed.get(member)?.cause
        return received.get(member) ?? [{
          address: name,
          version: "unknown",
          isReplica: false,
          evictsBy: undefined,
          failure: failure instanceof Error ? failure.message : `${name} did not answer`
        }]
      })
  )

/**
 * Whether a majority can be reached, given that one member has answered. The answer of a single server is outdated if
 * the others were lost. Fails if a majority refuses permanently.
 */
export const isMajorityWith = (
  members: Members,
  answered: number,
  target: Target,
  ttlMillis: number
): Effect.Effect<boolean, BackendError> => {
  const isMajority = (received: ReadonlyMap<number, unknown>) => 1 + received.size >= members.majority
  const sent = members.broadcast({
    members: members.indices.filter((member) => member !== answered),
    send: (store) => store.inspect(target, "brief"),
    withinMillis: members.memberTimeoutMillis(ttlMillis),
    isEnough: isMajority
  })
  return Effect.flatMap(sent, (answers) => {
    if (isMajority(answers.received)) return Effect.succeed(true)
    const error = members.noQuorumError(target.key, answers)
    return error.reason === "Refused" ? Effect.fail(error) : Effect.succeed(false)
  })
}

/**
 * Lists names, one member after the other. Every lock is on a majority, so a minority can be skipped. The cursor is the
 * member, the number of skipped members, and that member's own cursor.
 */
export const namesOf = (members: Members, from: string): Effect.Effect<Page, BackendError> =>
  Effect.suspend(() => {
    const [first = "", second = "", cursor = ""] = from.split(" ")
    const [member, skippedBefore] = [Number(first), Number(second)]
    const sent = members.broadcast({
      members: [member],
      send: (store) => store.names(cursor),
      withinMillis: members.commandTimeoutMillis
    })
    const page = Effect.flatMap(sent, ({ failed, received }) => {
      const { names = [], next } = received.get(member) ?? {}
      if (next !== undefined) return Effect.succeed({ names, next: `${member} ${skippedBefore} ${next}` })
      const skipped = received.has(member) ? skippedBefore : skippedBefore + 1
      return members.all.length - skipped < members.majority
        ? Effect.fail(failed.get(member) ?? members.tooFewAnswers())
        : Effect.succeed({ names, next: member + 1 < members.all.length ? `${member + 1} ${skipped}` : undefined })
    })
    return Effect.andThen(members.ready(), page)
  })
