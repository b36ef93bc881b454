/**
 * Implements the store port for leases on one Redis server: turns each verb into a script call. The engines decide what
 * an answer means. redisFlights.ts does the same for flights.
 */
import * as Effect from "effect/Effect"
import * as Key from "../../port/key.js"
import type { Store, Target } from "../../port/store.js"
import type { Fork } from "../../runtime/fibers.js"
import * as Lua from "../lua/generated.js"
import type { AnswerOf } from "../lua/script.js"
import type { Subscriber } from "../pubsub/subscriber.js"
import { makeAdvance } from "./cronRecords.js"
import { inspect } from "./inspection.js"
import { answerOf, notesOf, targetAt, withoutNotes } from "./leaseReplies.js"
import type { Context } from "./leaseRequests.js"
import { Acquire, DistinctLocks, Leave, TakeOver } from "./leaseRequests.js"

export interface Options extends Omit<Context, "keysOf" | "settle" | "onNotes"> {
  readonly subscriber: Pick<Subscriber, "inbox" | "probe" | "onMessage">
  readonly prefix: string
  readonly fork: Fork
}

export const make = (options: Options): Omit<Store, "servers"> => {
  const { fork, inbox, prefix, sender, subscriber, unanswered } = options

  /**
   * All keys of one lock share its hash tag (see internal/port/key.ts). `:fence` is the lock's whole record, a hash,
   * and keeps its name from format 1.
   */
  const keysOf = ({ key, kind }: Target): Lua.LockKeys => {
    const name = Key.redisName(prefix, kind, key)
    return [`${name}:fence`, `${name}:order`]
  }

  // If this fails, the next refresh of a waiter settles the lock, and reports a failure that lasts.
  const settle: Context["settle"] = (targets) => {
    if (targets.length > 0) fork(Effect.ignore(refresh({ items: [], subscribed: true, also: targets })))
  }

  const onNotes: Context["onNotes"] = (notes, locks) => {
    // R7 (unreachable waiters): the reply contains the grants to waiters of this process.
    for (const note of notes) if (note._tag === "Told") subscriber.onMessage(inbox, note.message)
    settle(notes.filter((note) => note._tag === "Unsettled").map(({ lock }) => targetAt(locks, lock)))
  }

  const context: Context = { ...options, keysOf, settle, onNotes }

  const acquire: Store["acquire"] = (request) =>
    request.adopts === undefined
      ? sender.send(new Acquire(context, request))
      : sender.send(new TakeOver(context, request, request.adopts))

  const readAnswers = ({ locks }: DistinctLocks) => (replies: AnswerOf<typeof Lua.refresh>) => {
    onNotes(notesOf(replies), locks)
    return Effect.succeed(withoutNotes(replies).map(answerOf))
  }

  const refresh: Store["refresh"] = ({ also = [], items, subscribed }) => {
    const distinct = new DistinctLocks([...items.map((item) => item.target), ...also])
    return sender.send({
      script: Lua.refresh,
      input: () => ({
        locks: distinct.locks.map(keysOf),
        subscribed,
        items: items.map(({ livenessMillis, target, token, ttlMillis }) => ({
          lock: distinct.indexOf(target),
          token,
          ttlMillis,
          livenessMillis
        }))
      }),
      read: readAnswers(distinct)
    })
  }

  const withdraw: Store["refresh"] = ({ items }) => {
    const distinct = new DistinctLocks(items.map((item) => item.target))
    return sender.send({
      script: Lua.withdraw,
      input: () => ({
        locks: distinct.locks.map(keysOf),
        items: items.map(({ target, token, ttlMillis }) => ({
          lock: distinct.indexOf(target),
          token,
          ttlMillis,
          tombstoneUntil: unanswered.tombstoneUntil(token)
        }))
      }),
      read: readAnswers(distinct)
    })
  }

  const revoke: Store["revoke"] = (target, fence, asks, from = 0) => {
    // R22 (short scripts): the search for a single fence can take several calls.
    const revokeAfter = (after: string): ReturnType<Store["revoke"]> =>
      sender.send({
        script: Lua.revoke,
        input: () => ({ keys: keysOf(target), fence, asks, from, after }),
        read: ({ holders, isUnsettled, next }) => {
          if (isUnsettled === 1) settle([target])
          return next === "" ? Effect.succeed(holders) : revokeAfter(next)
        }
      })
    return revokeAfter("")
  }

  const lower: Store["lower"] = (target, token, permits) =>
    sender.send({
      script: Lua.lower,
      input: () => ({ keys: keysOf(target), token, permits }),
      read: ({ answer, isUnsettled }) => {
        if (isUnsettled === 1) settle([target])
        return Effect.succeed(answerOf(answer))
      }
    })

  const raiseFence: Store["raiseFence"] = (target, token, fence) =>
    sender.send({
      script: Lua.raiseFence,
      input: () => ({ keys: keysOf(target), token, fence }),
      read: (reply) => Effect.succeed(answerOf(reply))
    })

  return {
    inbox: subscriber.inbox,
    probe: subscriber.probe,
    acquire,
    refresh,
    leave: (items) => sender.send(new Leave(context, items)),
    withdraw,
    revoke,
    lower,
    raiseFence,
    advance: makeAdvance(sender, prefix),
    inspect: (target, extent) => inspect(sender, keysOf(target), extent === "brief")
  }
}
