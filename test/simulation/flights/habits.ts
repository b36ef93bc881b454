/** How the callers of `fanout` and `push` behave in one world. */
import { isAtLeast } from "../library.js"
import type { Process } from "../process.js"
import type { Random } from "../random.js"
import type { World } from "../world.js"

/** The parameters that vary by seed. */
export interface FlightHabits {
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
  readonly keepMillisMax: number
  /** The probability that such a caller accepts stale outcomes. */
  readonly stales: number
  /** The probability that a caller calls `forget` instead of `fanout`. */
  readonly forgets: number
  /** Jobs also run when the server is unavailable. */
  readonly runsAlone: boolean
  /** The probabilities that a caller of 4.3.0 or later sets `maxRun`, and `accept`. */
  readonly limits: number
  readonly accepts: number
  /** The probability that such an `accept` rejects every result. */
  readonly rejectsAll: number
  /** The probability that the requests of a process stall just as one of its jobs ends. */
  readonly lateFinishes: number
}

export const habitsOf = (random: Random): FlightHabits => ({
  ids: random.pick([1, 1, 2]),
  ttls: random.pick([[300], [300, 900], [900, 3_000], [3_000]]),
  idleMillis: random.pick([5, 200, 1_000]),
  endless: random.chance(0.4),
  slow: random.pick([0, 0.2, 0.6]),
  keeps: random.pick([0, 0.7, 1]),
  keepMillisMax: random.pick([150, 1_000]),
  stales: random.pick([0.5, 0.9]),
  forgets: random.pick([0, 0.1, 0.3]),
  runsAlone: random.chance(0.4),
  limits: random.pick([0, 0.3, 0.8]),
  accepts: random.pick([0, 0.7, 1]),
  rejectsAll: random.pick([0.5, 0.9]),
  lateFinishes: random.pick([0, 0.1, 0.4])
})

/** The `keep` of one call, or 0. */
export const keepOf = ({ random }: World, { keepMillisMax, keeps }: FlightHabits): number =>
  random.chance(keeps) ? random.between(50, keepMillisMax) : 0

/** The `maxRun` of one call, or `Infinity`. */
export const maxRunOf = ({ random }: World, { library }: Process, { limits }: FlightHabits): number =>
  isAtLeast(library, "4.3.0") && random.chance(limits) ? random.between(20, random.pick([300, 3_000])) : Infinity
