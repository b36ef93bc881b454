/**
 * The time scale of a world. Short times are cheap, and make races with the network likely. But the library's own
 * limits do not shrink with them, so some worlds run at real times: with the options that users set.
 */
import type { World } from "./world.js"

/** The seeds up to this one stay short, because the tests and `npm run mutations` rely on what they find. */
export const lastShortSeed = 150

/** 17 shares no factor with the other choices by seed, so every kind of world gets every scale. */
export const scaleOf = (seed: number): number => seed <= lastShortSeed ? 1 : [10, 10, 10, 20][seed % 17] ?? 1

export const hasRealTimes = (seed: number): boolean => scaleOf(seed) > 1

export const defaultTtlMillis = 10_000
export const defaultCommandTimeoutMillis = 5_000

/** The ttls of a world at real times, on both sides of the limit of a waiter's liveness (R14). */
export const realTtls = ({ random, ttlMillisMax }: World): ReadonlyArray<number> =>
  random.pick([
    [defaultTtlMillis],
    [3_000, defaultTtlMillis, ttlMillisMax],
    [defaultTtlMillis, ttlMillisMax],
    [ttlMillisMax]
  ])
