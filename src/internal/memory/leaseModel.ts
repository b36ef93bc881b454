/**
 * The locks of a server in memory. These plain functions do step by step what the scripts in `redis/lua` do, and are
 * easier to read. The time is an argument. The test suites compare both.
 *
 * Invariants: `used` is the sum of the holders' permits. It is at most `limit`, unless the limit was lowered (R12,
 * semaphore limits). Waiters are in order of arrival. A waiter that is not `queued` was passed over, and keeps its
 * place (R7, unreachable waiters).
 */
import { defined } from "../diagnostics/assert.js"
import type {
  Acquired,
  AcquireRequest,
  Answer,
  Claim,
  Holder as StoreHolder,
  Inspection,
  LeaveItem,
  Left,
  RefreshItem
} from "../port/store.js"
import { heldMillis } from "../port/store.js"

interface Entry {
  permits: number
  /** The limit that its process requested. */
  readonly limit: number
  readonly inbox: string
  readonly metadata: string
  subscribed: boolean
  /** The end of a lease with its delay (R48, lock delay), or of a waiter's liveness. */
  until: number
  delayMillis: number
}

interface HolderRecord extends Entry {
  fence: number
  /** Whether the holder has released the lock, and the server only reserves the key. */
  isReserved: boolean
}

interface Waiter extends Entry {
  queued: boolean
}

export interface LockRecord {
  limit: number
  used: number
  lastFence: number
  /** When to forget `lastFence`: some time after the latest end of a lease (R21, everything expires). */
  rememberUntil: number
  /** A lower bound on the earliest expiry of a waiter or a tombstone. */
  nextWaiterExpiry: number
  /** A lower bound on the earliest expiry of a holder. */
  nextHolderExpiry: number
  readonly holders: Map<string, HolderRecord>
  /** The holders by their fence. Two can share a fence until a quorum has agreed on theirs (R24, majorities). */
  readonly fences: Map<number, Map<string, HolderRecord>>
  readonly waiters: Map<string, Waiter>
  /** Tokens that can no longer acquire, and until when (R15, tombstones). */
  readonly tombstones: Map<string, number>
}

export interface MemoryLeaseMessage {
  readonly what: "granted" | "revoked" | "asked" | "overlimit"
  readonly inbox: string
  readonly token: string
  readonly number: number
}

/** One command: its time, the processes that messages can reach, and the messages that it sends. */
export interface LeaseCall {
  readonly nowMicros: number
  readonly nowMillis: number
  /** How long a fence is remembered after its lease. */
  readonly rememberMillis: number
  /** The highest fence of all forgotten locks. New locks continue from it. */
  readonly forgottenFence: number
  readonly reachable: (inbox: string) => boolean
  /** The inbox of the process that releases. The reply reaches it in any case (R7, unreachable waiters). */
  leaver: string | undefined
  readonly messages: Array<MemoryLeaseMessage>
}

export const emptyLock = (): LockRecord => ({
  limit: 1,
  used: 0,
  lastFence: 0,
  rememberUntil: 0,
  nextWaiterExpiry: Infinity,
  nextHolderExpiry: Infinity,
  holders: new Map(),
  fences: new Map(),
  waiters: new Map(),
  tombstones: new Map()
})

/** Whether the server can forget the lock, because everything in it has expired. */
export const isExpired = (lock: LockRecord, nowMillis: number): boolean =>
  lock.rememberUntil <= nowMillis &&
  [...lock.holders.values(), ...lock.waiters.values()].every(({ until }) => until <= nowMillis) &&
  [...lock.tombstones.values()].every((until) => until <= nowMillis)

const firstQueued = (lock: LockRecord): readonly [string, Waiter] | undefined => {
  for (const pair of lock.waiters) if (pair[1].queued) return pair
}

const firstEnd = (lock: LockRecord): HolderRecord | undefined =>
  Array.from(lock.holders.values()).reduce<HolderRecord | undefined>(
    (a, b) => a && a.until <= b.until ? a : b,
    undefined
  )

const firstHolder = (lock: LockRecord, call: LeaseCall): StoreHolder | undefined => {
  const first = firstEnd(lock)
  return first && {
    endsMillis: Math.max(0, first.until - call.nowMillis),
    fence: first.fence,
    metadata: first.metadata,
    ...leaseEnd(first) > call.nowMillis ? {} : { shutBy: "lockDelay" }
  }
}

/** The end of the lease itself. The key stays unavailable for the delay after it. */
export const leaseEnd = ({ delayMillis, until }: Entry): number => until - delayMillis

/** Whether the claim can be granted now. Free permits go to reachable waiters before new callers. */
const fits = (lock: LockRecord, claim: Claim, isProven = false): boolean =>
  (isProven || firstQueued(lock) === undefined) && lock.used + claim.permits <= lock.limit

const addHolder = (lock: LockRecord, token: string, holder: HolderRecord): void => {
  lock.holders.set(token, holder)
  indexFence(lock, token, holder)
  lock.used += holder.permits
  endAt(lock, holder, holder.until)
}

const endAt = (lock: LockRecord, holder: HolderRecord, until: number): void => {
  holder.until = until
  lock.nextHolderExpiry = Math.min(lock.nextHolderExpiry, until)
}

const indexFence = (lock: LockRecord, token: string, holder: HolderRecord): void => {
  lock.fences.set(holder.fence, new Map(lock.fences.get(holder.fence)).set(token, holder))
}

const unindexFence = (lock: LockRecord, token: string, fence: number): void => {
  const holders = defined(lock.fences.get(fence), "a holder is listed by its fence")
  holders.delete(token)
  if (holders.size === 0) lock.fences.delete(fence)
}

export const dropHolder = (lock: LockRecord, token: string, holder: HolderRecord): void => {
  lock.holders.delete(token)
  unindexFence(lock, token, holder.fence)
  lock.used -= holder.permits
}

export const hold = (
  lock: LockRecord,
  call: LeaseCall,
  token: string,
  entry: Entry,
  proposed = call.nowMicros
): HolderRecord => {
  const fence = Math.max(lock.lastFence + 1, call.forgottenFence + 1, proposed)
  const holder = { ...entry, fence, isReserved: false }
  lock.lastFence = holder.fence
  lock.rememberUntil = Math.max(lock.rememberUntil, entry.until + call.rememberMillis)
  lock.waiters.delete(token)
  addHolder(lock, token, holder)
  return holder
}

/** Removes expired holders and waiters, then grants free permits to the queue (R9, settling). */
export const settle = (lock: LockRecord, call: LeaseCall, answered: ReadonlySet<string>): void => {
  expireHolders(lock, call.nowMillis)
  for (let head = firstQueued(lock); head && lock.used < lock.limit; head = firstQueued(lock)) {
    const [token, waiter] = head
    const needsMessage = (waiter.subscribed || waiter.inbox === call.leaver) && !answered.has(token)
    if (waiter.until <= call.nowMillis) {
      lock.waiters.delete(token)
    } else if (waiter.permits > lock.limit) {
      lock.waiters.delete(token)
      call.messages.push({ what: "overlimit", inbox: waiter.inbox, token, number: lock.limit })
    } else if (lock.used + waiter.permits > lock.limit) {
      break
    } else if (needsMessage && waiter.inbox !== call.leaver && !call.reachable(waiter.inbox)) {
      waiter.queued = false
    } else {
      // R14 (waiter liveness): the waiter may have died just now, so its lease lasts only until its liveness ends.
      const { fence } = hold(lock, call, token, { ...waiter, until: waiter.until + waiter.delayMillis })
      if (needsMessage) call.messages.push({ what: "granted", inbox: waiter.inbox, token, number: fence })
    }
  }
  expireWaiters(lock, call.nowMillis)
}

const expireHolders = (lock: LockRecord, nowMillis: number): void => {
  if (nowMillis < lock.nextHolderExpiry) return
  lock.nextHolderExpiry = Infinity
  for (const [token, holder] of lock.holders) {
    if (holder.until <= nowMillis) dropHolder(lock, token, holder)
    else lock.nextHolderExpiry = Math.min(lock.nextHolderExpiry, holder.until)
  }
}

const expireWaiters = (lock: LockRecord, nowMillis: number): void => {
  if (nowMillis < lock.nextWaiterExpiry) return
  lock.nextWaiterExpiry = Infinity
  for (const [token, { until }] of lock.waiters) {
    if (until <= nowMillis) lock.waiters.delete(token)
    else lock.nextWaiterExpiry = Math.min(lock.nextWaiterExpiry, until)
  }
  for (const [token, until] of lock.tombstones) {
    if (until <= nowMillis) lock.tombstones.delete(token)
    else lock.nextWaiterExpiry = Math.min(lock.nextWaiterExpiry, until)
  }
}

type Times = Pick<RefreshItem, "ttlMillis" | "livenessMillis">

/**
 * Extends a lease or a waiter. Never shortens it (R6, monotonic expiry), and never restores an expired one (R2, stale
 * grants).
 */
export const renew = (lock: LockRecord, call: LeaseCall, token: string, times: Times, subscribed: boolean): void => {
  const holder = lock.holders.get(token)
  if (holder && !holder.isReserved && leaseEnd(holder) > call.nowMillis) {
    holder.until = Math.max(holder.until, call.nowMillis + Math.ceil(times.ttlMillis) + holder.delayMillis)
    lock.rememberUntil = Math.max(lock.rememberUntil, holder.until + call.rememberMillis)
  }
  const waiter = lock.waiters.get(token)
  if (waiter && waiter.until > call.nowMillis) {
    waiter.until = Math.max(waiter.until, call.nowMillis + Math.ceil(times.livenessMillis))
    waiter.queued = true
    waiter.subscribed = subscribed
  }
}

/**
 * A waiter of this rank refreshes no sooner than its next heartbeat anyway (R10, dead holders), so counting further
 * would only take time.
 */
const rankMax = 200

/** What the server answers about a token. */
export const statusOf = (
  lock: LockRecord,
  call: LeaseCall,
  token: string
): Exclude<Answer, { readonly _tag: "Failed" }> => {
  const holder = lock.holders.get(token)
  if (holder && leaseEnd(holder) > call.nowMillis) {
    return { _tag: "Held", remainingMillis: leaseEnd(holder) - call.nowMillis, fence: holder.fence }
  }
  const waiter = lock.waiters.get(token)
  if (waiter === undefined || waiter.until <= call.nowMillis) return { _tag: "Gone" }
  let rank = 0
  for (const [other, { queued }] of lock.waiters) {
    if (other === token || rank === rankMax) break
    if (queued) rank++
  }
  return {
    _tag: "Waiting",
    remainingMillis: waiter.until - call.nowMillis,
    lastFence: lock.lastFence,
    rank,
    holder: firstHolder(lock, call)
  }
}

/**
 * Grants or queues all claims, or none. The locks are in the order of the claims. `accepted` is false if the request
 * was refused.
 */
export const acquire = (
  locks: ReadonlyArray<readonly [LockRecord, Claim]>,
  call: LeaseCall,
  request: AcquireRequest,
  inbox: string
): Omit<Acquired, "answer"> & { readonly accepted: boolean } => {
  const { metadata, subscribed, token } = request
  const known = locks.some(([lock]) => lock.holders.has(token) || lock.waiters.has(token) || lock.tombstones.has(token))
  const formerLimits: Array<Acquired["formerLimits"][number]> = []
  for (const [lock, claim] of locks) {
    if (known) {
      renew(lock, call, token, request, subscribed)
    } else {
      const isInUse = () => Array.from(lock.holders.values()).some((holder) => holder.until > call.nowMillis)
      if (lock.limit !== claim.limit && isInUse()) formerLimits.push({ claim, limit: lock.limit })
      // The latest acquire sets the limit (R12, semaphore limits).
      lock.limit = claim.limit
    }
    settle(lock, call, new Set([token]))
  }
  // A late copy of the command changes nothing.
  if (known) return { accepted: true, formerLimits }
  const granted = locks.every(([lock, claim]) => fits(lock, claim, request.isProven))
  if (!granted && !request.wait) return { accepted: false, formerLimits }
  for (const [lock, { limit, permits }] of locks) {
    const delayMillis = Math.ceil(request.delayMillis)
    const until = call.nowMillis + Math.ceil(granted ? request.ttlMillis : request.livenessMillis) +
      (granted ? delayMillis : 0)
    const entry = { permits, limit, inbox, subscribed, metadata, until, delayMillis }
    if (granted) {
      hold(lock, call, token, entry, request.fence)
    } else {
      lock.waiters.set(token, { ...entry, queued: true })
      lock.nextWaiterExpiry = Math.min(lock.nextWaiterExpiry, until)
    }
  }
  return { accepted: true, formerLimits }
}

/** The holder that blocks a refused claim. */
export const blocker = (lock: LockRecord, claim: Claim, call: LeaseCall) =>
  fits(lock, claim)
    ? []
    : [{ key: claim.key, holder: firstHolder(lock, call) }]

/** Removes a token. Returns what the token was (R45, loss found on release). */
export const leave = (
  lock: LockRecord,
  call: LeaseCall,
  token: string,
  { buriedUntil = 0, reserveMillis = 0, wasLost = false }: Omit<LeaveItem, "target" | "token"> & {
    readonly buriedUntil?: number
  }
): Left["was"] => {
  const was = roleOf(lock, call, token)
  const holder = lock.holders.get(token)
  // R48 (lock delay): a lease that expired without a release keeps its key unavailable, even if the holder releases it
  // now.
  if (holder && was === "Absent" && holder.until > call.nowMillis) return was
  if (holder && was === "Holder" && reserveMillis > 0) {
    endAt(lock, holder, Math.min(leaseEnd(holder), call.nowMillis + Math.ceil(reserveMillis)))
    holder.delayMillis = 0
    holder.isReserved = true
    return was
  }
  if (holder && was === "Holder" && wasLost && holder.delayMillis > 0) {
    endAt(lock, holder, Math.min(holder.until, call.nowMillis + holder.delayMillis))
    return was
  }
  if (holder) dropHolder(lock, token, holder)
  lock.waiters.delete(token)
  if (buriedUntil > call.nowMillis) {
    lock.tombstones.set(token, buriedUntil)
    lock.nextWaiterExpiry = Math.min(lock.nextWaiterExpiry, buriedUntil)
  }
  return was
}

const roleOf = (lock: LockRecord, { nowMillis }: LeaseCall, token: string): "Holder" | "Waiter" | "Absent" => {
  const [holder, waiter] = [lock.holders.get(token), lock.waiters.get(token)]
  return holder && leaseEnd(holder) > nowMillis ? "Holder" : waiter && waiter.until > nowMillis ? "Waiter" : "Absent"
}

export const lower = (lock: LockRecord, call: LeaseCall, token: string, permits: number): void => {
  const holder = lock.holders.get(token)
  if (holder === undefined || holder.permits <= permits || leaseEnd(holder) <= call.nowMillis) return
  lock.used -= holder.permits - permits
  holder.permits = permits
}

export const revoke = (lock: LockRecord, call: LeaseCall, fence: number, onlyRequest: boolean, from = 0): number => {
  const revoked = Array.from(from === fence ? lock.fences.get(fence) ?? [] : lock.holders)
    .filter(([, holder]) => holder.until > call.nowMillis && holder.fence >= from && holder.fence <= fence)
  for (const [token, holder] of revoked) {
    if (!onlyRequest || holder.isReserved) dropHolder(lock, token, holder)
    if (holder.isReserved) continue
    call.messages.push({ what: onlyRequest ? "asked" : "revoked", inbox: holder.inbox, token, number: holder.fence })
  }
  return revoked.length
}

export const inspect = (lock: LockRecord, call: LeaseCall): Inspection => {
  const holders = Array.from(lock.holders.values()).filter((holder) => holder.until > call.nowMillis)
  return {
    limit: lock.limit,
    used: holders.reduce((sum, { permits }) => sum + permits, 0),
    waiting: Array.from(lock.waiters.values()).filter(({ queued, until }) => queued && until > call.nowMillis).length,
    lastFence: lock.lastFence,
    holders: holders.map((holder) => {
      const { fence, isReserved, limit, metadata, permits, until } = holder
      const remainingMillis = Math.max(0, leaseEnd(holder) - call.nowMillis)
      const delayMillis = until - call.nowMillis - remainingMillis
      const heldFor = heldMillis(fence, call.nowMillis)
      return { fence, permits, limit, heldMillis: heldFor, remainingMillis, delayMillis, isReserved, metadata }
    })
  }
}

/** Gives a reserved lock to another token (R50, tickets). */
export const adopt = (
  lock: LockRecord,
  call: LeaseCall,
  request: AcquireRequest & { readonly adopts: string },
  inbox: string
): boolean => {
  const { adopts, metadata, subscribed, token } = request
  if (lock.tombstones.has(token) || lock.holders.has(token)) {
    renew(lock, call, token, request, subscribed)
    return true
  }
  const holder = lock.holders.get(adopts)
  if (!holder?.isReserved || holder.until <= call.nowMillis) return false
  dropHolder(lock, adopts, holder)
  const delayMillis = Math.ceil(request.delayMillis)
  const until = call.nowMillis + Math.ceil(request.ttlMillis) + delayMillis
  const { limit, permits } = holder
  hold(lock, call, token, { permits, limit, inbox, subscribed, metadata, until, delayMillis })
  return true
}

/** Sets the fence that other servers of a quorum have given (R24, majorities). Later grants get higher ones. */
export const raiseFence = (lock: LockRecord, call: LeaseCall, token: string, fence: number): void => {
  const holder = lock.holders.get(token)
  if (holder === undefined || leaseEnd(holder) <= call.nowMillis) return
  lock.lastFence = Math.max(lock.lastFence, fence)
  unindexFence(lock, token, holder.fence)
  holder.fence = fence
  indexFence(lock, token, holder)
}
