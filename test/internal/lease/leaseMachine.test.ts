/**
 * The lease machine as a table: in a state an event happens, and the next state and the actions follow. Times are in
 * milliseconds since the request was sent. leaseEngine.test.ts tests what the engine does with the actions.
 */
import { assert, describe, it } from "vitest"
import { BackendError } from "../../../src/DlockError.js"
import * as Machine from "../../../src/internal/lease/leaseMachine.js"
import type {
  AcquiringLease,
  Attempt,
  EndedLease,
  EndReason,
  HeldLease,
  LeaseAction,
  LeaseInput,
  LeaseMoment,
  LeaseState,
  LeaseTerms,
  WaitingLease
} from "../../../src/internal/lease/leaseMachine.js"
import * as Errors from "../../../src/internal/port/errors.js"
import type { Answer, Holder } from "../../../src/internal/port/store.js"
import { Deadline } from "../../../src/internal/timing/deadline.js"
import { leaseTerms } from "../../support/leaseTerms.js"

const ttl = 9_000
const fence = 101

// ---------------------------------------------------------------------------------------------------------- states

/** The end of a lease or of a place in the queue, by the answer to a command that was sent then. */
const until = (sentAt = 0, remainingMillis = ttl, requestedMillis = ttl) =>
  new Deadline().after(sentAt, remainingMillis, requestedMillis)

const acquiring = (more: Partial<AcquiringLease> = {}): AcquiringLease => ({ ...Machine.acquiring, ...more })

/** The request was sent at 0, and answered at once. */
const waiting = (more: Partial<WaitingLease> = {}): WaitingLease => ({
  _tag: "Waiting",
  revokedUpTo: 0,
  stopRequestedFor: 0,
  lastFence: 100,
  grantDeadline: until(),
  giveUpAt: ttl,
  holder: undefined,
  refreshAt: ttl / 3,
  refreshingSince: undefined,
  refreshedAt: 0,
  failure: undefined,
  ...more
})

/** It asks again at `now`, and uses no grant until that is answered. */
const rechecking = (now: number) => waiting({ refreshAt: now, grantDeadline: Deadline.unknownSince(now) })

/** The request was sent at 0, and granted at once. */
const held = (more: Partial<HeldLease> = {}): HeldLease => ({
  _tag: "Held",
  grantedAt: 0,
  deliveredAt: 0,
  deadline: until(),
  fences: [fence],
  isStopRequested: false,
  longestMillis: ttl,
  reservedUntil: -Infinity,
  refreshAt: ttl / 3,
  refreshingSince: undefined,
  refreshedAt: 0,
  failure: undefined,
  ...more
})

const ended = (more: Partial<EndedLease> = {}): EndedLease => ({ ...Machine.ended, ...more })

/** The end state of a lease that was held. */
const over = (reason: EndReason, more: Partial<EndedLease> = {}): EndedLease =>
  ended({ reason, fences: [fence], longestMillis: ttl, ...more })

// ---------------------------------------------------------------------------------------------------------- events

interface Happening extends LeaseMoment {
  readonly event: LeaseInput
  readonly attempt: Attempt
}

type Bare =
  | "CallerLeft"
  | "Checked"
  | "Closed"
  | "RecheckNeeded"
  | "Discarded"
  | "FoundLost"
  | "Due"
  | "RefreshEarly"
  | "Released"

const at = (
  now: number,
  event: LeaseInput | Bare,
  { commandTimeoutMillis = 5_000, subscribed = true, waitUntil = Infinity, ...terms }:
    & Partial<LeaseMoment & LeaseTerms>
    & { readonly waitUntil?: number } = {}
): Happening => ({
  ...{ now, commandTimeoutMillis, subscribed },
  event: typeof event === "string" ? { _tag: event } : event,
  attempt: {
    token: "t",
    claims: [{ kind: "lock", key: "k", permits: 1, limit: 1 }],
    terms: leaseTerms({ ttlMillis: ttl, ...terms }),
    waitUntil,
    requestedAt: 0
  }
})

const granted = (remainingMillis = ttl, fences: ReadonlyArray<number> = [fence]): LeaseInput => ({
  _tag: "Granted",
  sentAt: 0,
  remainingMillis,
  fences
})

const inQueue = (more: Partial<Extract<Answer, { readonly _tag: "Waiting" }>> = {}) =>
  ({ _tag: "Waiting", remainingMillis: ttl, lastFence: 100, rank: 0, holder: undefined, ...more }) as const
const queued = (more?: Parameters<typeof inQueue>[0]): LeaseInput => ({
  _tag: "Queued",
  sentAt: 0,
  answer: inQueue(more)
})

const heldFor = (remainingMillis = ttl) => ({ _tag: "Held", remainingMillis, fence }) as const
const gone = { _tag: "Gone" } as const
const cut = new BackendError({ operation: "refresh", reason: "Unreachable", outcome: "Unknown", cause: "cut" })
const failed = { _tag: "Failed", error: cut } as const
const unconfirmed = new BackendError({ operation: "refresh", reason: "Unconfirmed", outcome: "Unknown", cause: "-" })

const answered = (sentAt: number, answer: Answer, requestedMillis = ttl): LeaseInput => ({
  ...{ _tag: "Answered", sentAt, requestedMillis, answer }
})
const grantTold = (fence: number) => ({ _tag: "GrantNotified", fence }) as const
const revoked = (fence: number): LeaseInput => ({ _tag: "Revoked", fence })
const stopRequested = (fence: number): LeaseInput => ({ _tag: "StopRequested", fence })
const overLimit = { _tag: "OverLimit", limit: 1 } as const
const holder: Holder = { endsMillis: 1_000, fence: 5, metadata: "other" }
const extended = until(0, 4 * ttl, 4 * ttl)

// ----------------------------------------------------------------------------------------------------------- table

/** Reduces a state to what a comparison needs: a deadline to its time, and an error to its content. */
const view = (state: LeaseState) => ({
  ...state,
  ...("deadline" in state ? { deadline: state.deadline.at } : {}),
  ...("grantDeadline" in state ? { grantDeadline: state.grantDeadline.at } : {}),
  ...("failure" in state ? { failure: state.failure?.message } : {}),
  ...("waitEnd" in state && state.waitEnd instanceof Error ? { waitEnd: state.waitEnd.message } : {})
})

/** What must follow from the event in that state. */
const becomes = (
  state: LeaseState,
  { attempt, event, ...moment }: Happening,
  next: LeaseState,
  ...actions: ReadonlyArray<LeaseAction>
): void => {
  const [actual, did] = Machine.step(attempt, state, event, moment)
  assert.deepStrictEqual(view(actual), view(next))
  assert.deepStrictEqual(did, actions)
}

const lost = ["Leave", "CountLoss", "NotifyWatchers"] as const

describe("a request for a lock", () => {
  it("G61, R5: A lease counts from when its request was sent, not from when the grant arrived", () =>
    becomes(acquiring(), at(500, granted()), held({ grantedAt: 500, deliveredAt: 500 }), "Wake"))

  it("A lease without renewal begins only when it is handed to its caller", () =>
    becomes(acquiring(), at(0, granted(), { renew: false }), held({ deliveredAt: Infinity }), "Wake"))

  it("R43: A grant that lasts longer than requested, because the server's clock went back, counts for the requested time", () =>
    becomes(acquiring(), at(0, granted(ttl + 25_000)), held(), "Wake"))

  it("R30: A forced release that arrives before the grant ends the lease", () =>
    becomes(acquiring({ revokedUpTo: fence }), at(0, granted()), over("Revoked"), "Leave", "CountLoss", "Wake"))

  it("R30: A forced release of one of several keys that arrives before the grant ends the lease", () =>
    becomes(
      acquiring({ revokedUpTo: fence }),
      at(0, granted(ttl, [205, fence])),
      over("Revoked", { fences: [205, fence] }),
      "Leave",
      "CountLoss",
      "Wake"
    ))

  it("R17: A forced release of an earlier holder does not end the next lease", () =>
    becomes(acquiring({ revokedUpTo: fence - 1 }), at(0, granted()), held(), "Wake"))

  it("R17, R30: A request to stop that arrives before the grant reaches the holder, who keeps the lease", () =>
    becomes(acquiring({ stopRequestedFor: fence }), at(0, granted()), held({ isStopRequested: true }), "Wake"))

  it("R17: A request to stop an earlier holder does not concern the next one", () =>
    becomes(acquiring({ stopRequestedFor: fence - 1 }), at(0, granted()), held(), "Wake"))

  it("G63: A request that must wait is refreshed after a third of its liveness", () =>
    becomes(acquiring(), at(0, queued()), waiting()))

  it("G9, G62, R14: A waiter counts as alive for 10 seconds at most, however long its ttl is", () =>
    becomes(
      acquiring(),
      at(0, queued({ remainingMillis: 10_000 }), { ttlMillis: 30_000 }),
      waiting({ grantDeadline: until(0, 10_000, 10_000), giveUpAt: 10_000, refreshAt: 10_000 / 3 })
    ))

  it("G82, R43: A waiter refreshes as early as ever when the server's clock went back", () =>
    becomes(acquiring(), at(0, queued({ remainingMillis: ttl + 25_000 })), waiting()))

  it("A waiter waits for a silent server for as long as `commandTimeout`, if that is longer than its liveness", () =>
    becomes(acquiring(), at(0, queued(), { commandTimeoutMillis: 20_000 }), waiting({ giveUpAt: 20_000 })))

  it("G10, R10: A waiter refreshes when the holder's lease ends, and 20 ms later for each waiter before it", () =>
    becomes(acquiring(), at(100, queued({ holder, rank: 2 })), waiting({ holder, refreshAt: 100 + 1_000 + 1 + 40 })))

  it("G63, R7: A waiter that no message can reach refreshes every second", () =>
    becomes(acquiring(), at(100, queued(), { subscribed: false }), waiting({ refreshAt: 1_100 })))

  it("A waiter reports the present holder if its caller wants to know", () =>
    becomes(acquiring(), at(0, queued(), { onHolder: () => {} }), waiting(), "ReportHolder"))

  it("R30: A message with a grant that arrives before the answer to the request is kept", () =>
    becomes(acquiring(), at(100, grantTold(fence)), acquiring({ early: grantTold(fence) })))

  it("R30: A grant that arrived first counts when the answer says that the request waits", () =>
    becomes(
      acquiring({ early: grantTold(fence) }),
      at(100, queued()),
      held({ grantedAt: 100, deliveredAt: 100 }),
      "Wake"
    ))

  it("R2: A grant that arrived first is ignored when the answer knows a later one", () =>
    becomes(acquiring({ early: grantTold(100) }), at(100, queued()), waiting()))

  it("R30: A lowered limit that is announced before the answer to the request is kept", () =>
    becomes(acquiring(), at(100, overLimit), acquiring({ early: overLimit })))

  it("R12, R30: A lowered limit that was announced first ends the wait", () =>
    becomes(acquiring({ early: overLimit }), at(100, queued()), ended({ waitEnd: overLimit }), "Leave", "Wake"))

  it("R25: A request remembers that a message may have been lost while it was under way", () =>
    becomes(acquiring(), at(100, "RecheckNeeded"), acquiring({ needsRecheck: true })))

  it("R25: A waiter refreshes at once if a message may have been lost before it knew that it waits", () =>
    becomes(acquiring({ needsRecheck: true }), at(100, queued()), rechecking(100)))

  it("R4, R30: A grant that arrived first is refreshed first if it may have come from another server", () =>
    becomes(
      acquiring({ early: grantTold(fence), needsRecheck: true }),
      at(100, queued()),
      { ...rechecking(100), isGranted: true }
    ))

  it("R16: A request whose caller was interrupted leaves", () =>
    becomes(acquiring(), at(100, "CallerLeft"), ended(), "Leave"))

  it("A request that another lease replaces ends without a leave", () =>
    becomes(acquiring(), at(100, "Discarded"), ended()))

  it("G49: A request fails when the layer closes", () =>
    becomes(acquiring(), at(100, "Closed"), ended({ waitEnd: Errors.closed() }), "Leave", "Wake"))

  it("An alarm does not change a request that has no answer", () => becomes(acquiring(), at(100, "Due"), acquiring()))
})

describe("a waiter", () => {
  it("R4: A grant lasts from the last refresh of this waiter that the server has answered", () =>
    becomes(waiting(), at(1_000, grantTold(fence)), held({ grantedAt: 1_000, deliveredAt: 1_000 }), "Wake"))

  it("R2: A waiter ignores a grant that is not newer than the last one it knows", () =>
    becomes(waiting({ lastFence: fence }), at(1_000, grantTold(fence)), waiting({ lastFence: fence })))

  it("R14: A grant with three fifths of the ttl left is used without a question", () =>
    becomes(waiting(), at(3_508, grantTold(fence)), held({ grantedAt: 3_508, deliveredAt: 3_508 }), "Wake"))

  it("R14: A grant with less than three fifths of the ttl left is refreshed first", () =>
    becomes(
      waiting({ refreshingSince: 3_000 }),
      at(3_509, grantTold(fence)),
      waiting({ refreshAt: 3_509, isGranted: true })
    ))

  it("R43: A grant is refreshed first when the newest answer, after a step of the server's clock, leaves little time", () =>
    becomes(
      waiting({ grantDeadline: until().after(10, 1_000, ttl) }),
      at(100, grantTold(fence)),
      waiting({ grantDeadline: until().after(10, 1_000, ttl), refreshAt: 100, isGranted: true })
    ))

  it("A grant is refreshed first if the lease has no renewal, because a grant lasts only for the waiter's liveness", () =>
    becomes(waiting(), at(100, grantTold(fence), { renew: false }), waiting({ refreshAt: 100, isGranted: true })))

  it("R12: A waiter that wants more than a lowered limit allows stops waiting", () =>
    becomes(waiting(), at(100, overLimit), ended({ waitEnd: overLimit }), "Leave", "Wake"))

  it("R25: A waiter refreshes at once when a message may have been lost, though a refresh is under way", () =>
    becomes(waiting({ refreshingSince: 3_000 }), at(3_100, "RecheckNeeded"), rechecking(3_100)))

  it("An answered refresh keeps the waiter alive from when it was sent", () =>
    becomes(
      waiting({ refreshingSince: 3_000, failure: cut }),
      at(3_100, answered(3_000, inQueue({ lastFence: 200 }))),
      waiting({ lastFence: 200, grantDeadline: until(3_000), giveUpAt: 12_000, refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  it("R2: A waiter never forgets the highest fence that it knows", () =>
    becomes(waiting({ lastFence: 200 }), at(0, answered(0, inQueue())), waiting({ lastFence: 200 })))

  it("The answer to an older command does not end the refresh that is under way", () =>
    becomes(
      waiting({ refreshingSince: 3_000 }),
      at(3_100, answered(2_999, inQueue())),
      waiting({
        ...{ grantDeadline: until(2_999), giveUpAt: 11_999, refreshedAt: 2_999 },
        refreshingSince: 3_000
      })
    ))

  it("R30: The answer to an older command does not make a waiter forget its grant", () =>
    becomes(
      waiting({ refreshAt: 100, isGranted: true }),
      at(100, answered(50, inQueue())),
      waiting({ grantDeadline: until(50), giveUpAt: ttl + 50, refreshAt: 100, refreshedAt: 50, isGranted: true })
    ))

  it("R2: The answer to a later refresh shows that a grant was stale", () =>
    becomes(
      waiting({ refreshAt: 3_000, refreshingSince: 3_000, isGranted: true }),
      at(3_100, answered(3_000, inQueue())),
      waiting({ grantDeadline: until(3_000), giveUpAt: 12_000, refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  it("R43: The failure of an older command does not postpone a waiter's refresh", () =>
    becomes(rechecking(100), at(100, answered(50, failed)), { ...rechecking(100), failure: cut }))

  it("G9, R7: A waiter whose message was lost learns of its grant with the next refresh", () =>
    becomes(
      waiting(),
      at(3_100, answered(3_000, heldFor())),
      held({ grantedAt: 3_100, deliveredAt: 3_100, deadline: until(3_000), refreshAt: 6_000, refreshedAt: 3_000 }),
      "Wake"
    ))

  it("A grant without renewal that lasts for less than the ttl is refreshed once more", () =>
    becomes(
      waiting(),
      at(3_100, answered(3_000, heldFor(ttl - 1)), { renew: false }),
      waiting({ refreshAt: 3_100, isGranted: true })
    ))

  it("A grant without renewal that lasts for the ttl is accepted", () =>
    becomes(
      waiting(),
      at(100, answered(0, heldFor()), { renew: false }),
      held({ grantedAt: 100, deliveredAt: Infinity }),
      "Wake"
    ))

  it("A waiter repeats a refresh that failed", () =>
    becomes(
      waiting({ refreshingSince: 3_000 }),
      at(3_100, answered(3_000, failed)),
      waiting({ refreshAt: 4_000, failure: cut })
    ))

  it("R49: A waiter whose grant the replicas do not confirm releases it and fails", () =>
    becomes(
      waiting(),
      at(3_100, answered(3_000, { _tag: "Failed", error: unconfirmed })),
      ended({ waitEnd: unconfirmed }),
      "Leave",
      "Wake"
    ))

  it("R2: A waiter that the server does not know stops waiting, so that its caller queues again", () =>
    becomes(waiting(), at(3_100, answered(3_000, gone)), ended({ waitEnd: gone }), "Leave", "Wake"))

  it("G8: A wait ends at its limit, and names the holder with the rest of its lease", () =>
    becomes(
      waiting({ holder, refreshedAt: 100 }),
      at(400, "Due", { waitUntil: 400 }),
      ended({ waitEnd: { _tag: "Timeout", holder: { ...holder, endsMillis: 700 } } }),
      "Leave",
      "Wake"
    ))

  it("A wait that ends after the holder's lease names the holder with no time left", () =>
    becomes(
      waiting({ holder }),
      at(2_000, "Due", { waitUntil: 2_000 }),
      ended({ waitEnd: { _tag: "Timeout", holder: { ...holder, endsMillis: 0 } } }),
      "Leave",
      "Wake"
    ))

  it("A waiter refreshes when its alarm rings", () =>
    becomes(waiting(), at(3_000, "Due"), waiting({ refreshingSince: 3_000 }), "Refresh"))

  it("A waiter refreshes when other leases are refreshed anyway", () =>
    becomes(waiting(), at(2_000, "RefreshEarly"), waiting({ refreshingSince: 2_000 }), "Refresh"))

  it("G8, G79: A waiter fails when Redis was silent for so long that its place has expired", () =>
    becomes(waiting(), at(ttl, "Due"), ended({ waitEnd: Errors.queueEntryExpired(ttl) }), "Leave", "Wake"))

  it("A waiter fails with the reason for which its refreshes failed", () =>
    becomes(waiting({ failure: cut }), at(ttl, "Due"), ended({ waitEnd: cut }), "Leave", "Wake"))

  it("A waiter whose process was paused asks Redis once more before it fails", () =>
    becomes(
      waiting(),
      at(ttl + 50, "Due"),
      waiting({ giveUpAt: ttl + 50 + 5_000, refreshingSince: ttl + 50 }),
      "Refresh"
    ))

  it("R30: A waiter remembers the highest fence that a forced release has named", () =>
    becomes(waiting({ revokedUpTo: 101 }), at(100, revoked(102)), waiting({ revokedUpTo: 102 })))

  it("R30: A waiter keeps that fence when an older forced release arrives", () =>
    becomes(waiting({ revokedUpTo: 102 }), at(100, revoked(101)), waiting({ revokedUpTo: 102 })))

  it("R30: A waiter remembers the highest fence whose holder was asked to stop", () =>
    becomes(waiting({ stopRequestedFor: 101 }), at(100, stopRequested(102)), waiting({ stopRequestedFor: 102 })))

  it("R30: A waiter keeps that fence when an older request to stop arrives", () =>
    becomes(waiting({ stopRequestedFor: 102 }), at(100, stopRequested(101)), waiting({ stopRequestedFor: 102 })))

  it("R17, R30: A request to stop reaches a holder that learns of its grant later", () =>
    becomes(
      waiting({ stopRequestedFor: fence }),
      at(0, answered(0, heldFor())),
      held({ isStopRequested: true }),
      "Wake"
    ))

  it("G16, R16: A waiter whose caller was interrupted leaves", () =>
    becomes(waiting(), at(100, "CallerLeft"), ended(), "Leave"))

  it("G49: A waiter fails when the layer closes", () =>
    becomes(waiting(), at(100, "Closed"), ended({ waitEnd: Errors.closed() }), "Leave", "Wake"))
})

describe("a holder", () => {
  it("G60: A renewal counts from when it was sent, and the next one follows after a third of the ttl", () =>
    becomes(
      held({ refreshingSince: 3_000, failure: cut }),
      at(3_100, answered(3_000, heldFor())),
      held({ deadline: until(3_000), refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  it("G82, R43: A renewed lease is relied on for no longer than requested when the server's clock went back", () =>
    becomes(
      held(),
      at(3_100, answered(3_000, heldFor(ttl + 25_000))),
      held({ deadline: until(3_000), refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  it("G60, R6, R43: An extended lease keeps its end at a renewal, and is renewed every third of its ttl", () =>
    becomes(
      held({ deadline: extended }),
      at(3_100, answered(3_000, heldFor(4 * ttl - 3_000))),
      held({ deadline: extended, refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  it("G81, R43: A lease ends when the newest answer says, though an older one promised more", () =>
    becomes(
      held({ deadline: extended }),
      at(3_100, answered(3_000, heldFor())),
      held({ deadline: until(3_000), refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  it("R43: An answer to an older command does not undo what a newer one said", () =>
    becomes(
      held({ deadline: until(3_000), refreshAt: 6_000, refreshedAt: 3_000 }),
      at(3_100, answered(1_000, heldFor(4 * ttl), 4 * ttl)),
      held({ deadline: until(3_000), refreshAt: 6_000, refreshedAt: 3_000 })
    ))

  for (const [ttlMillis, pause] of [[300, 50], [6_000, 600], [60_000, 1_000]] as const) {
    it(`G60: A failed renewal is repeated after ${pause} ms if the ttl is ${ttlMillis} ms`, () =>
      becomes(
        held({ refreshingSince: 100 }),
        at(120, answered(100, failed), { ttlMillis }),
        held({ refreshAt: 120 + pause, failure: cut })
      ))
  }

  it("R43: A failed `extend` or `lower` does not postpone the renewal", () =>
    becomes(held(), at(2_900, answered(2_800, failed, 0)), held({ failure: cut })))

  it("G47, R13: A lease that the server does not know is lost", () =>
    becomes(held({ refreshedAt: 1 }), at(3_100, answered(3_000, gone)), over("Superseded"), ...lost))

  it("G113: One that the server does not know after its deadline names its `ttl` instead of a fault of Redis", () =>
    becomes(
      held({ refreshedAt: 1, refreshingSince: 3_000 }),
      at(8_908, answered(3_000, gone)),
      over("Superseded", { evidence: ["`ttl` is 9s"] }),
      ...lost
    ))

  it("R13: A lease that the server has put back into the queue is lost", () =>
    becomes(held({ refreshedAt: 1 }), at(3_100, answered(3_000, inQueue())), over("Superseded"), ...lost))

  it("R13: An answer to a question from before the grant does not end the lease", () =>
    becomes(held({ grantedAt: 500, failure: cut }), at(600, answered(500, inQueue())), held({ grantedAt: 500 })))

  it("G50: A forced release ends the lease at once", () =>
    becomes(held(), at(100, revoked(fence)), over("Revoked"), ...lost))

  it("G5, R17: A forced release of one key ends a lease on several keys", () =>
    becomes(
      held({ fences: [fence, 205] }),
      at(100, revoked(fence)),
      over("Revoked", { fences: [fence, 205] }),
      ...lost
    ))

  it("R19: A forced release of an earlier holder changes nothing", () =>
    becomes(held(), at(100, revoked(fence - 1)), held()))

  it("G48, R17: A holder that is asked to stop learns it, keeps the lease, and does not reserve the key afterwards", () =>
    becomes(
      held({ reservedUntil: 20_000 }),
      at(100, stopRequested(fence)),
      held({ isStopRequested: true }),
      "NotifyWatchers"
    ))

  it("A holder learns only once that it was asked to stop", () =>
    becomes(held({ isStopRequested: true }), at(100, stopRequested(fence)), held({ isStopRequested: true })))

  it("R19: A request to stop another holder changes nothing", () =>
    becomes(held(), at(100, stopRequested(fence + 1)), held()))

  it("G11: A holder can reserve the key for some time after its release", () =>
    becomes(held(), at(100, { _tag: "Reserved", at: 20_000 }), held({ reservedUntil: 20_000 })))

  it("G11: A holder that was asked to stop cannot reserve the key any more", () =>
    becomes(
      held({ isStopRequested: true }),
      at(100, { _tag: "Reserved", at: 20_000 }),
      held({ isStopRequested: true })
    ))

  it("A lease remembers the longest time that was requested for it", () =>
    becomes(held(), at(100, { _tag: "Extending", requestedMillis: 2 * ttl }), held({ longestMillis: 2 * ttl })))

  it("A request for less time does not change the longest one", () =>
    becomes(
      held({ longestMillis: 2 * ttl }),
      at(100, { _tag: "Extending", requestedMillis: ttl }),
      held({ longestMillis: 2 * ttl })
    ))

  it("G52: `maxHold` counts from when the caller got the lease", () =>
    becomes(held({ deliveredAt: Infinity }), at(100, { _tag: "Delivered" }), held({ deliveredAt: 100 })))

  const limited = { maxHoldMillis: 1_000 }
  const overdue = (more?: Partial<HeldLease>) => held({ isStopRequested: true, isOverdue: true, ...more })

  it("R85: The holder is asked to stop when `maxHold` has passed", () =>
    becomes(held(), at(1_000, "Due", limited), overdue(), "NotifyWatchers"))

  it("R85: An overdue lease is still renewed", () =>
    becomes(overdue(), at(3_000, "Due", limited), overdue({ refreshingSince: 3_000 }), "Refresh"))

  it("R85: The release of an overdue lease counts as its loss", () =>
    becomes(overdue(), at(2_000, "Released", limited), over("MaxHold"), "CountLoss", "NotifyWatchers"))

  it("G52, R85: An overdue lease ends a ttl after `maxHold`", () =>
    becomes(overdue({ deadline: until(6_000) }), at(1_000 + ttl, "Due", limited), over("MaxHold"), ...lost))

  it("R85: An overdue lease that reaches its deadline ends because of `maxHold`", () =>
    becomes(overdue(), at(8_908, "Due", limited), over("MaxHold"), ...lost))

  it("A lease is renewed when its alarm rings", () =>
    becomes(held(), at(8_907, "Due"), held({ refreshingSince: 8_907 }), "Refresh"))

  it("A lease is renewed when others are renewed anyway", () =>
    becomes(held(), at(2_000, "RefreshEarly"), held({ refreshingSince: 2_000 }), "Refresh"))

  /** The renewal was due at 3,000. */
  const late = "The holder was paused, or its event loop was blocked, for at least 5908 ms"

  it("G61: A lease that was never renewed expires at its own deadline, and is known to be too short", () =>
    becomes(
      held(),
      at(8_908, "Due"),
      over("Expired", { expiredUnrenewed: true, evidence: ["`ttl` is 9s", late] }),
      ...lost
    ))

  it("G2, G46: A lease ends as unreachable at its own deadline while a renewal has no answer", () =>
    becomes(
      held({ refreshedAt: 1, refreshingSince: 3_000 }),
      at(8_908, "Due"),
      over("Unreachable", { evidence: ["`ttl` is 9s"] }),
      ...lost
    ))

  it("G46: A lease ends as unreachable at its own deadline if its last renewal failed", () =>
    becomes(
      held({ failure: cut }),
      at(8_908, "Due"),
      over("Unreachable", { expiredUnrenewed: true, evidence: ["`ttl` is 9s", "The last renewal failed: cut", late] }),
      ...lost
    ))

  it("G51, R23: A lease is over for a caller that checks it after its deadline, though no alarm rang", () =>
    becomes(
      held({ refreshedAt: 1 }),
      at(8_908, "Checked"),
      over("Expired", { evidence: ["`ttl` is 9s", late] }),
      ...lost
    ))

  it("A check before the deadline changes nothing", () => becomes(held(), at(8_907, "Checked"), held()))

  it("A lease ends with its release, and the engine sends the leave", () =>
    becomes(
      held({ reservedUntil: 20_000, longestMillis: 2 * ttl }),
      at(100, "Released"),
      over("Released", { reservedUntil: 20_000, longestMillis: 2 * ttl }),
      "NotifyWatchers"
    ))

  it("G26, G49: A lease ends when the layer closes", () =>
    becomes(held({ refreshedAt: 1 }), at(100, "Closed"), over("Expired", { isClosed: true }), ...lost))

  it("R80: It does not leave yet if closing waits for its work", () =>
    becomes(
      held({ refreshedAt: 1 }),
      at(100, { _tag: "Closed", awaitsWork: true }),
      over("Expired", { isClosed: true }),
      "CountLoss",
      "NotifyWatchers"
    ))

  it("G16: A lease whose caller was interrupted is released", () =>
    becomes(held(), at(100, "CallerLeft"), over("Released"), "Leave", "NotifyWatchers"))

  it("G99: An abandoned lease reserves its key even after a request to stop, or is left to expire", () => {
    const abandoned = (reservedUntil?: number) => at(100, { _tag: "Abandoned", reservedUntil })
    const asked = held({ isStopRequested: true })
    becomes(asked, abandoned(900), over("Released", { reservedUntil: 900 }), "Leave", "NotifyWatchers")
    becomes(held(), abandoned(), over("Released"), "NotifyWatchers")
  })

  it("A lease that became part of another one ends without a leave", () =>
    becomes(held(), at(100, "Discarded"), ended()))

  it("A late message with its own grant changes nothing for a holder", () =>
    becomes(held(), at(100, grantTold(fence)), held()))
})

describe("a lease that has ended", () => {
  it("R45: A released lease counts as lost when the server did not know it any more", () =>
    becomes(over("Released"), at(100, "FoundLost"), over("Superseded"), "CountLoss"))

  it("A lost lease keeps the first reason for its loss", () =>
    becomes(over("Expired"), at(100, "FoundLost"), over("Expired")))

  it("A released lease cannot come back", () => becomes(over("Released"), at(100, granted()), over("Released")))
})

// ------------------------------------------------------------------------------------------------ what a state says

const { attempt } = at(0, "Due")
const withTerms = (terms: Partial<LeaseTerms & { readonly waitUntil: number }>) => at(0, "Due", terms).attempt

describe("the alarm of a lease", () => {
  const rows: ReadonlyArray<readonly [title: string, attempt: Attempt, state: LeaseState, at: number]> = [
    ["The alarm does not ring for a request without an answer", attempt, acquiring(), Infinity],
    ["The alarm rings for the next refresh of a waiter", attempt, waiting(), 3_000],
    ["The alarm rings at the limit of a wait", withTerms({ waitUntil: 1_000 }), waiting(), 1_000],
    ["The alarm rings when a refresh of a waiter has no answer", attempt, waiting({ refreshingSince: 3_000 }), ttl],
    ["The alarm rings for the next renewal of a holder", attempt, held(), 3_000],
    ["The alarm rings at the deadline while a renewal is under way", attempt, held({ refreshingSince: 1 }), 8_908],
    ["The alarm rings at `maxHold`", withTerms({ maxHoldMillis: 1_000 }), held(), 1_000],
    ["The alarm does not ring to renew a lease without renewal", withTerms({ renew: false }), held(), 8_908],
    [
      "The alarm rings to renew a lease without renewal until its caller has it",
      withTerms({ renew: false }),
      held({ deliveredAt: Infinity }),
      3_000
    ],
    [
      "R41: The alarm rings to repeat a failed question about a lease without renewal",
      withTerms({ renew: false }),
      held({ failure: cut, refreshAt: 1_000 }),
      1_000
    ],
    ["The alarm does not ring for a lease that has ended", attempt, over("Released"), Infinity]
  ]
  for (const [title, attempt, state, expected] of rows) {
    it(title, () => assert.strictEqual(Machine.wakeAt(attempt, state), expected))
  }
})

describe("a refresh that goes anyway", () => {
  const rows: ReadonlyArray<
    readonly [title: string, attempt: Attempt, state: LeaseState, now: number, isWorth: boolean]
  > = [
    ["A refresh takes a waiter along after half of the time to its own refresh", attempt, waiting(), 1_500, true],
    ["A refresh does not take a waiter along before that", attempt, waiting(), 1_499, false],
    ["A refresh takes a holder along after half of the time to its own renewal", attempt, held(), 1_500, true],
    ["A refresh leaves out a lease without renewal", withTerms({ renew: false }), held(), 1_500, false],
    ["A refresh leaves out a lease whose renewal is under way", attempt, held({ refreshingSince: 1 }), 1_500, false],
    ["A refresh leaves out a request without an answer", attempt, acquiring(), 1_500, false]
  ]
  for (const [title, attempt, state, now, isWorth] of rows) {
    it(title, () => assert.strictEqual(Machine.worthRefreshing(attempt, state, now), isWorth))
  }

  it("R41: A refresh asks for no time for a lease without renewal, once its caller has it", () => {
    const once = withTerms({ renew: false })
    assert.deepStrictEqual(
      [
        Machine.requestedMillis(attempt, held()),
        Machine.requestedMillis(once, held()),
        Machine.requestedMillis(once, held({ deliveredAt: Infinity })),
        Machine.requestedMillis(once, waiting())
      ],
      [ttl, 0, ttl, ttl]
    )
  })
})

describe("a lease on several keys", () => {
  it("G5, R20: A lease on several keys is as good as the worst of its parts", () => {
    const a = held({ fences: [7], longestMillis: 2 * ttl, refreshAt: 2_000, refreshedAt: 1_000, failure: cut })
    const b = held({ fences: [8], deadline: until(500), isStopRequested: true, reservedUntil: 1 })
    assert.deepStrictEqual(
      view(Machine.merge([a, b], 1_500)),
      view(held({
        ...{ fences: [7, 8], grantedAt: 1_500, deliveredAt: 1_500, refreshAt: 2_000 },
        ...{ isStopRequested: true, longestMillis: 2 * ttl, failure: cut }
      }))
    )
  })

  const rows: ReadonlyArray<readonly [title: string, answers: ReadonlyArray<Answer>, worst: Answer]> = [
    ["G5: A lease on several keys is lost when one of them is", [heldFor(), failed, gone], gone],
    [
      "R13: A lease on several keys is lost when one has another fence, because others held it in between",
      [heldFor(), { ...heldFor(), fence: fence + 1 }],
      gone
    ],
    ["A refresh of several keys failed when it failed for one of them", [heldFor(), inQueue(), failed], failed],
    ["G5: A lease on several keys waits when one of them does", [inQueue(), heldFor()], inQueue()],
    ["A lease on several keys lasts as long as the shortest", [heldFor(), heldFor(50), heldFor(100)], heldFor(50)]
  ]
  for (const [title, answers, worst] of rows) {
    it(title, () => assert.deepStrictEqual(Machine.worst(held({ fences: answers.map(() => fence) }), answers), worst))
  }
})

describe("the loss of a lease", () => {
  it("Only a lease that was held and not released is lost", () => {
    const states = [held(), ended(), over("Released"), over("Expired")]
    assert.deepStrictEqual(states.map(Machine.isLost), [false, false, false, true])
  })

  it("The error of a lost lease names the keys, the reason and the fencing token", () => {
    const error = Machine.lostError(attempt, over("Revoked"))
    assert.deepInclude({ ...error }, { keys: ["k"], reason: "Revoked", fencingToken: fence })
    assert.deepInclude({ ...Machine.lostError(attempt, ended()) }, { reason: "Expired", fencingToken: 0 })
  })
})
