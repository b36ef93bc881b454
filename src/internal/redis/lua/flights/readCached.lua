--- The two of a flight's keys that a read needs.
---@class CacheKeys
---@field state key
---@field outcomes key

--- A cached outcome, with its age and the `keep` of its run. Each caller that shares the read judges it by these.
---@class Found
---@field ageMillis integer
---@field keepMillis integer
---@field run string
---@field payload payload

--- A cached outcome that is stale for the request. `isDue` tells the process to revalidate it.
---@class Stale
---@field isDue boolean
---@field refusal string the error with which Redis has refused to record a revalidation, or empty
---@field ageMillis integer
---@field keepMillis integer
---@field run string
---@field payload payload

-- The time between two attempts to revalidate an outcome is its `keep`, within these limits.
MIN_RETRY = 1000
MAX_RETRY = 30000

-- R56 (stale outcomes): lets one process at a time begin a revalidation, and none while a job runs.
function claimRevalidation(flight, keepMillis)
  local ends, retry = unpack(call("HMGET", flight.state, "#ends", "#retry"))
  if now < (ends or 0) + 0 or (tonumber(retry) or 0) > now then return false end
  -- R8 (failure isolation): after a delete, a full Redis accepts writes.
  call("HDEL", flight.state, "#retry")
  call("HSET", flight.state, "#retry", text(now + math.max(MIN_RETRY, math.min(MAX_RETRY, keepMillis))))
  return true
end

--- Reads the cached outcome, even while a job runs. A copy of the command can miss that a revalidation was due, which
--- delays it.
---@param flight CacheKeys
---@param keepMillis integer
---@param staleMillis integer
---@param acceptsFailure boolean
---@param maxAgeMillis integer
---@param knownRun string a run whose payload the process has, so that an empty one is sent instead; or empty
---@return Found | Stale | Gone
---@label fetchCached
return function(flight, keepMillis, staleMillis, acceptsFailure, maxAgeMillis, knownRun)
  flight.cached = call("HGET", flight.state, "#kept")
  local cache = readCache(flight)
  if not cache or cache.age > maxAgeMillis then return "Gone" end
  local isUsable, keep = isFresh(cache, keepMillis, acceptsFailure), math.min(keepMillis, cache.keep)
  -- `HLEN` keeps the payload from looking idle to Redis's eviction.
  local payload = (isUsable or not cache.isFailure) and
    (flight.cached == knownRun and call("HLEN", flight.outcomes) > 0 and "" or
      call("HGET", flight.outcomes, flight.cached))
  if not payload then return "Gone" end
  local isStale = not isUsable and staleMillis > 0 and cache.age <= keep + staleMillis
  ---@rare
  if isStale then
    -- A primary that refuses writes can still serve the outcome. On a replica, `messageOf` fails the script.
    local ok, result = pcall(claimRevalidation, flight, keep)
    local refusal = ok and "" or messageOf(result)
    return "Stale", ok and result and 1 or 0, refusal, cache.age, cache.keep, flight.cached, payload
  end
  return "Found", cache.age, cache.keep, flight.cached, payload
end
