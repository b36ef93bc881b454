/** What the age of a cached outcome means for a caller. `redis/lua/flights/readCached.lua` has the same rule. */
import type { CacheRequest, Found } from "./flightStore.js"

/** `undefined` if the outcome is too old for a caller with these durations. */
export const servedAs = (
  { ageMillis, keepMillis }: Pick<Found, "ageMillis" | "keepMillis">,
  caller: Pick<CacheRequest, "keepMillis" | "staleMillis">
): "cached" | "stale" | undefined => {
  if (ageMillis < keepMillis && ageMillis <= caller.keepMillis) return "cached"
  const staleUntil = Math.min(keepMillis, caller.keepMillis) + caller.staleMillis
  return caller.staleMillis > 0 && ageMillis <= staleUntil ? "stale" : undefined
}
