/** Generates random requests: locks, permits, read and write locks, and several of these at once. */
import type { LockAcquisitionError } from "../../src/DlockError.js"
import { permitsMax } from "../../src/internal/api/options/lock.js"
import type { LeaseRequest } from "../../src/internal/lease/leaseEngine.js"
import * as Key from "../../src/internal/port/key.js"
import type { Claim, Target } from "../../src/internal/port/store.js"
import { leaseTerms } from "../support/leaseTerms.js"
import * as Singletons from "./singletons.js"
import type { Profile } from "./workload.js"
import type { World } from "./world.js"

const lock = (key: string): Claim => ({ kind: "lock", key, permits: 1, limit: 1 })

const semaphore = ({ limits }: Profile, { random }: World): Claim => {
  const limit = random.pick(limits)
  return { kind: "semaphore", key: "permits", permits: random.chance(0.3) ? limit : 1 + random.index(limit), limit }
}

/** Matches the claims in src/internal/api/semaphore.ts. */
const readWrite = ({ random }: World): Claim => ({
  kind: "readWriteLock",
  key: "rw",
  permits: random.chance(0.7) ? 1 : permitsMax,
  limit: permitsMax
})

/** Two or three claims, in the global key order. */
const several = (profile: Profile, world: World): ReadonlyArray<Claim> => {
  const { random } = world
  const pool = [
    ...Array.from({ length: profile.keys }, (_, i) => lock(`k${i}`)),
    lock("other"),
    semaphore(profile, world),
    readWrite(world)
  ]
  const count = random.pick([2, 2, 3])
  while (pool.length > count) pool.splice(random.index(pool.length), 1)
  const order = Key.inOrder(pool.map(({ key }) => key))
  return pool.sort((a, b) => order.indexOf(a.key) - order.indexOf(b.key))
}

/** Most of 45 keys, so that any two such sets overlap. The keys of other calls lie in both groups. */
const largeSet = ({ keys }: Profile, { random }: World): ReadonlyArray<Claim> => {
  const rows = Array.from({ length: 45 }, (_, i) => `${i < 10 ? "a" : "m"}${i}`)
  const pool = [...rows, ...Array.from({ length: keys }, (_, i) => `k${i}`), "other"]
  return Key.inOrder(pool.filter(() => random.chance(0.85))).map(lock)
}

const claimsOf = (profile: Profile, world: World): ReadonlyArray<Claim> => {
  const { random } = world
  if (profile.hasLargeSets && random.chance(0.15)) return largeSet(profile, world)
  const roll = random.next()
  if (roll < 0.4) return [lock(`k${random.index(profile.keys)}`)]
  if (roll < 0.6) return [semaphore(profile, world)]
  return roll < 0.75 ? [readWrite(world)] : several(profile, world)
}

export const make = (profile: Profile, world: World, processName: string): LeaseRequest<LockAcquisitionError> => {
  const { random } = world
  const claims = claimsOf(profile, world)
  const waits = random.chance(0.75)
  return {
    claims,
    terms: leaseTerms({
      // The lease on the first key must outlast the round trips that acquire two more.
      ttlMillis: Math.max(random.pick(profile.ttls), claims.length > 1 ? 5 * world.latencyMillisMax : 0),
      delayMillis: random.chance(0.2) ? world.duration(20, 1_500) : 0,
      renew: !random.chance(0.15),
      maxHoldMillis: random.chance(0.15) ? world.duration(50, 1_500) : Infinity,
      awaitRelease: !random.chance(0.3),
      metadata: `${processName} call ${world.nextNumber()}`
    }),
    waits,
    waitMillis: !waits || random.chance(0.5) ? Infinity : world.duration(1, 3_000),
    refuse: ([first]) => first
  }
}

/** A random target for a stop request or a revoke. */
export const anyTarget = ({ keys }: Profile, { random }: World): Target =>
  random.pick<Target>([
    lock(`k${random.index(keys)}`),
    lock("other"),
    lock(Singletons.key),
    { kind: "semaphore", key: "permits" },
    { kind: "readWriteLock", key: "rw" }
  ])
