/**
 * Implements the store port for leases on one Redis server: turns each verb into a script call. The engines decide what
 * an answer means. redisFlights.ts does the same for flights.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { BackendError } from "../../DlockError.js"
import type { Fork } from "../helpers.js"
import * as Key from "../port/key.js"
import type { Store, Target } from "../port/store.js"
import type { Stores } from "../port/stores.js"
import type { Subscriber } from "./connection/subscriber.js"
import type { InspectionParts } from "./leaseReplies.js"
import { answerOf, inspectionOf, isNote, targetAt, withoutNotes } from "./leaseReplies.js"
import type { Context } from "./leaseRequests.js"
import { distinctLocks, sendAcquire, sendLeave } from "./leaseRequests.js"
import * as Lua from "./lua/generated.js"

export interface Options extends Omit<Context, "acquiring" | "keysOf" | "settle" | "handleNotes"> {
  readonly subscriber: Pick<Subscriber, "inbox" | "probe" | "onMessage">
  readonly prefix: string
  readonly fork: Fork
  readonly isClusterNode: boolean
}

/** Names the Redis key that exists for as long as a lock is held. A lock of version 1 calls it `state`. */
const mainParts: ReadonlySet<string> = new Set(["fence", "state"])

export const make = (options: Options): Omit<Stores, "flights"> => {
  const { fork, inbox, isClusterNode, prefix, runner, scripts, subscriber, unanswered, watch } = options
  const acquiring = new Set<string>()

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

  const handleNotes: Context["handleNotes"] = (replies, locks) => {
    const notes = replies.filter(isNote)
    // R7 (unreachable waiters): the reply contains the grants to waiters of this process.
    for (const note of notes) if (note._tag === "Told") subscriber.onMessage(inbox, note.message)
    settle(notes.filter((note) => note._tag === "Unsettled").map(({ lock }) => targetAt(locks, lock)))
    return withoutNotes(replies)
  }

  const context: Context = { ...options, acquiring, keysOf, settle, handleNotes }

  const forgetFailedAcquire = (token: string, cause: Cause.Cause<BackendError>): void => {
    acquiring.delete(token)
    // An acquire that was not applied needs no tombstone.
    const isNotApplied = Option.exists(Cause.findErrorOption(cause), ({ outcome }) => outcome === "NotApplied")
    if (isNotApplied) unanswered.answered(token)
  }

  const acquire: Store["acquire"] = (request) => {
    const acquired = Effect.suspend(() => {
      acquiring.add(request.token)
      const sent = sendAcquire(context, request)
      return runner.synchronized() ? sent : Effect.andThen(runner.synchronize("acquire"), sent)
    })
    // The leave that follows a failure may go to another server, or by another connection.
    return isClusterNode || !unanswered.isInOrder
      ? Effect.tapCause(acquired, (cause) => Effect.sync(() => forgetFailedAcquire(request.token, cause)))
      : acquired
  }

  const refresh: Store["refresh"] = ({ also = [], items, subscribed }) => {
    const { indexOf, locks } = distinctLocks([...items.map((item) => item.target), ...also])
    return runner.run(
      scripts.refresh,
      () => ({
        locks: locks.map(keysOf),
        subscribed,
        items: items.map(({ livenessMillis, target, token, ttlMillis }) => ({
          lock: indexOf(target),
          token,
          ttlMillis,
          livenessMillis
        }))
      }),
      ([, replies]) => Effect.succeed(handleNotes(replies, locks).map(answerOf))
    )
  }

  const revoke: Store["revoke"] = (target, fence, asks, from = 0) => {
    // R22 (short scripts): the search for a single fence can take several calls.
    const revokeAfter = (after: string): ReturnType<Store["revoke"]> =>
      runner.run(
        scripts.revoke,
        () => ({ keys: keysOf(target), fence, asks, from, after }),
        ([, { holders, isUnsettled, next }]) => {
          if (isUnsettled === 1) settle([target])
          return next === "" ? Effect.succeed(holders) : revokeAfter(next)
        }
      )
    return revokeAfter("")
  }

  const lower: Store["lower"] = (target, token, permits) =>
    runner.run(
      scripts.lower,
      () => ({ keys: keysOf(target), token, permits }),
      ([, { answer, isUnsettled }]) => {
        if (isUnsettled === 1) settle([target])
        return Effect.succeed(answerOf(answer))
      }
    )

  const raiseFence: Store["raiseFence"] = (target, token, fence) =>
    runner.run(
      Lua.raise,
      () => ({ keys: keysOf(target), token, fence }),
      ([, reply]) => Effect.succeed(answerOf(reply))
    )

  /** Reads a lock's state in as many parts as it takes, from the cursor `from` on. */
  const look = (target: Target, from: string): Effect.Effect<InspectionParts, BackendError> =>
    Effect.flatMap(
      runner.run(Lua.look, () => ({ keys: keysOf(target), from }), Effect.succeed),
      (part) =>
        part[1].next === ""
          ? Effect.succeed<InspectionParts>([part])
          : Effect.map(look(target, part[1].next), (parts): InspectionParts => [part, ...parts])
    )

  const names: Stores["names"] = (from) =>
    Effect.map(runner.scan(from === "" ? "0" : from, prefix), ([cursor, keys]) => ({
      next: cursor === "0" ? undefined : cursor,
      names: keys.flatMap((key) => Key.parseRedisKey(prefix, key) ?? []).filter(({ part }) => mainParts.has(part))
    }))

  return {
    inbox: subscriber.inbox,
    probe: subscriber.probe,
    ready: watch && (() => watch.ready),
    acquire,
    refresh,
    leave: (items) => sendLeave(context, items),
    revoke,
    lower,
    raiseFence,
    inspect: (target) => Effect.map(look(target, ""), inspectionOf),
    names,
    servers: Effect.suspend(() => Effect.map(runner.server, (server) => [server]))
  }
}
