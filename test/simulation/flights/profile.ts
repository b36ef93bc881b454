/** How the callers of `fanout` and `push` behave in one world. */
import type { Random } from "../random.js"
import type { World } from "../world.js"

/** The parameters that vary by seed. */
export interface FlightProfile {
  readonly ids: number
  readonly ttls: ReadonlyArray<number>
  /** The longest pause between two calls. */
  readonly idleMillis: number
  /** Some jobs never end, so every caller sets a timeout. */
  readonly endless: boolean
  /** The probability that a job is slow to stop when it is interrupted. */
  readonly slow: number
  /** The probability that a caller caches outcomes, with all options that its version has. */
  readonly keeps: number
  readonly keepMillisMin: number
  readonly keepMillisMax: number
  /** The probability that such a caller accepts stale outcomes. */
  readonly stales: number
  /** The probability that a caller calls `forget` instead of `fanout`. */
  readonly forgets: number
  /** The probability that it calls `cancel` instead, if its version has that. */
  readonly cancels: number
  /** The probability that a caller uses `fanoutStream`, if its version has that. */
  readonly views: number
  /** Jobs also run when the server is unavailable. */
  readonly runsAlone: boolean
  /** The probabilities that a caller sets `maxRun`, and `accept`. */
  readonly limits: number
  readonly accepts: number
  /** The probability that such an `accept` rejects every result. */
  readonly rejectsAll: number
  /** The probability that the requests of a process stall just as one of its jobs ends. */
  readonly lateFinishes: number
  /** The probability that a caller sets `localErrors`. */
  readonly localErrors: number
  /** The `fanout.maxRun` of the layers, or `Infinity`. */
  readonly layerMaxRunMillis: number
  /** The probabilities that a job calls another id, and that it blocks its process. */
  readonly nests: number
  readonly blocks: number
  /** The sizes of results, in bytes. */
  readonly sizes: ReadonlyArray<number>
}

/**
 * A result over 1 KB is published without replication, one over 4 KB is confirmed, one over 8 KB may have to be fetched
 * in a cluster, and one over 64 KB always.
 */
const sizes = [0, 1_100, 4_200, 8_300, 60_000, 66_000]
/** A process confirms 128 KB at a time, so only with results like these does it often do so within the retention. */
const largeSizes = [4_200, 60_000, 60_000, 66_000, 132_000]

export const profileOf = (random: Random): FlightProfile => ({
  ids: random.pick([1, 1, 2]),
  ttls: random.pick([[300], [300, 900], [900, 3_000], [3_000]]),
  idleMillis: random.pick([5, 200, 1_000]),
  endless: random.chance(0.4),
  slow: random.pick([0, 0.2, 0.6]),
  keeps: random.pick([0, 0.7, 1]),
  keepMillisMin: 50,
  keepMillisMax: random.pick([150, 1_000]),
  stales: random.pick([0.5, 0.9]),
  forgets: random.pick([0, 0.1, 0.3]),
  runsAlone: random.chance(0.4),
  limits: random.pick([0, 0.3, 0.8]),
  accepts: random.pick([0, 0.7, 1]),
  rejectsAll: random.pick([0.5, 0.9]),
  lateFinishes: random.pick([0, 0.1, 0.4]),
  cancels: 0,
  views: 0,
  localErrors: 0,
  nests: 0,
  blocks: 0,
  layerMaxRunMillis: Infinity,
  sizes: random.pick([[0, 0, 0, 66_000], sizes, largeSizes])
})

/** Races around a cached outcome need all of these at once, which random profiles rarely have. */
export const busyCache: Partial<FlightProfile> = {
  ...{ ids: 1, idleMillis: 200, endless: false, forgets: 0, limits: 0, lateFinishes: 0.4 },
  ...{ keeps: 1, keepMillisMax: 1_000, stales: 0.9, accepts: 0.7, rejectsAll: 0.9 }
}

/** Most jobs revalidate a stale outcome, and often no caller of their own process waits for them. */
export const staleCache: Partial<FlightProfile> = {
  ...busyCache,
  idleMillis: 1_000,
  keepMillisMax: 150,
  slow: 0.6,
  endless: true
}

/** A result is read many times before it is forgotten or too old, so most hits are rechecks (R89). */
export const popularCache: Partial<FlightProfile> = {
  ...{ ids: 1, idleMillis: 100, endless: false, slow: 0, forgets: 0.02, limits: 0, lateFinishes: 0.1 },
  ...{ keeps: 1, keepMillisMin: 1_000, keepMillisMax: 4_000, stales: 0.2, accepts: 0.02, sizes: [0] }
}

/** Several jobs of a process wait for one inner id, and other processes wait for them. */
export const nestedJobs: Partial<FlightProfile> = {
  nests: 0.9,
  ids: 5,
  idleMillis: 400,
  endless: false,
  keeps: 0.6,
  sizes: [0]
}

/** Most calls wait for as long as it takes. The leases are short, because a call needs several runs of several leases. */
export const blockingJobs = ({ random, scale }: World): Partial<FlightProfile> => ({
  blocks: random.pick([0.3, 1]),
  ttls: [300 * scale, 500 * scale],
  endless: false
})

/** The `keep` of one call, or 0. */
export const keepOf = ({ random, scale }: World, { keepMillisMax, keepMillisMin, keeps }: FlightProfile): number =>
  random.chance(keeps) ? random.between(keepMillisMin, keepMillisMax * scale) : 0

/** The `maxRun` that one call passes, and the limit that then applies to its job. */
export const limitOf = (world: World, { layerMaxRunMillis, limits }: FlightProfile) => {
  const { random, scale } = world
  const own = (maxRun: number) => ({ limit: { maxRun }, maxRunMillis: maxRun })
  if (random.chance(limits)) {
    return own(random.between(20, random.pick([300, 3_000]) * scale))
  }
  if (layerMaxRunMillis === Infinity) return { limit: {}, maxRunMillis: Infinity }
  if (random.chance(0.2)) return own(Infinity)
  world.count("calls with the layer's maxRun")
  return { limit: {}, maxRunMillis: layerMaxRunMillis }
}
