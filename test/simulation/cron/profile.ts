/** The job that all processes of a world share. Durations are in milliseconds. */
import type { Random } from "../random.js"

/** The fault "foreign key" hits this one. */
export const key = "k0"

export interface Profile {
  /** It divides a minute, so the ticks are its multiples. */
  readonly period: number
  /** The probability that a process crashes or shuts down just after it has started a run. */
  readonly hitRate: number
  /** The probability that a request for the record is late, and that its reply is. */
  readonly delayRate: number
  /** Whether first attempts often fail early, and lose their lock before the store hears of that. */
  readonly failsLate?: true
  readonly options: {
    readonly ttl: number
    readonly lockDelay: number
    readonly maxDelay: number
    readonly maxRun: number
    readonly recover: boolean
    readonly retry: { readonly times: number; readonly delay: number } | undefined
  }
}

export const ttlMax = 3_000

export const profileOf = (random: Random): Profile => ({
  period: random.pick([1_000, 3_000, 6_000, 10_000, 10_000]),
  hitRate: random.pick([0, 0.3, 0.9]),
  delayRate: random.pick([0, 0, 0.15]),
  options: {
    ttl: random.pick([600, 1_000, ttlMax]),
    lockDelay: random.pick([0, 0, 300]),
    maxDelay: random.pick([1_000, 2_500, 6_000, 3_600_000]),
    maxRun: random.pick([Infinity, Infinity, 800, 4_000]),
    recover: random.chance(0.7),
    retry: random.pick([undefined, undefined, { times: 1, delay: 700 }, { times: 3, delay: 100 }])
  }
})

/** Leaves time for a restart before the failure arrives. */
export const withLateFailures = ({ options, ...profile }: Profile): Profile => (
  {
    ...profile,
    failsLate: true,
    period: 10_000,
    hitRate: 0,
    options: { ...options, maxDelay: 3_600_000, recover: true }
  }
)
