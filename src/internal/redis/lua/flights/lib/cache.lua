--- The cached outcome of a flight. The state names its run in #kept. The run's entry has the time at which its job
--- ended, and the payload is among the outcomes.
---
--- - #keep: how long it is fresh. This is 0 for a failure.
--- - #cache: `run keepMillis staleMillis readableUntil neededUntil`. An outcome that 4.1 or earlier has cached lacks
---   it, so it counts only for its run. The last two say how long the payload and entry would last without the cache.
--- - #began: `run time`, the start of the run. 4.22 and earlier neither write nor delete it, so it counts only for
---   its run.
--- - #retry: no revalidation of a stale outcome begins before this time (R56, stale outcomes).

--- A cached outcome that is fresh.
---@class Cached
---@field run string
---@field payload payload

-- 365 days, the longest `keep`. It stands in for that of an outcome that was cached without #keep.
MAX_KEEP = 31536000000

function formatCacheTerms(run, keep, stale, readableUntil, neededUntil)
  return table.concat({ run, text(keep), text(stale), text(readableUntil), text(neededUntil) }, " ")
end

-- Returns the four numbers of #cache, or nothing if they belong to another run.
function parseCacheTerms(flight, terms)
  local run, keep, stale, readableUntil, neededUntil = string.match(terms or "", "^(%S+) (%d+) (%d+) (%d+) (%d+)$")
  if run == flight.cached then return keep + 0, stale + 0, readableUntil + 0, neededUntil end
end

-- Describes the cached outcome. Returns nothing if there is none, or if it is too old even to be served as stale.
function readCache(flight)
  if not flight.cached then return nil end
  local entry, keepOfSuccess, terms = unpack(call("HMGET", flight.state, flight.cached, "#keep", "#cache"))
  local kind, _, finishedAt = parseEntry(entry)
  local keep, stale = parseCacheTerms(flight, terms)
  keep, stale = keep or tonumber(keepOfSuccess) or MAX_KEEP, stale or 0
  -- An outcome from the future has no age, because this server's clock has moved back.
  local age = kind == "d" and now - finishedAt or -1
  if age < 0 or age >= keep + stale then return nil end
  return { age = age, keep = keep, stale = stale, isFailure = keepOfSuccess == "0" }
end

-- Whether the outcome is fresh for a caller with these terms.
function isFresh(cache, keepMillis, acceptsFailure)
  return cache.age < cache.keep and cache.age <= keepMillis and (acceptsFailure or not cache.isFailure)
end

-- Records that no follower needs the cached outcome any more, so that `dropCache` deletes its payload.
function endRetention(flight)
  local keep, stale, _, neededUntil = parseCacheTerms(flight, call("HGET", flight.state, "#cache"))
  if keep then call("HSET", flight.state, "#cache", formatCacheTerms(flight.cached, keep, stale, 0, neededUntil)) end
end

-- Removes the outcome from the cache. The followers of its run can still read it (R39, outcome retention).
function dropCache(flight)
  local _, _, readableUntil, neededUntil = parseCacheTerms(flight, call("HGET", flight.state, "#cache"))
  call("HDEL", flight.state, "#kept", "#keep", "#cache", "#began", "#retry")
  if not neededUntil then return end
  if readableUntil <= now then call("HDEL", flight.outcomes, flight.cached) end
  call("ZADD", flight.expiries, "XX", neededUntil, flight.cached)
end
