--- The command arrived too late to create anything.
---@class Late

--- Makes the token the leader if there is none, and a follower otherwise. A known token is answered like a renewal, so
--- a copy of the command changes nothing. From `notAfter` on it refuses (R3, late requests).
---@param flight FlightKeys
---@param token string
---@param ttlMillis integer
---@param notAfter digits by the server's clock
---@param inbox string
---@param replaces string an earlier token of the same process that no longer takes part, or empty
---@param keepMillis integer
---@param acceptsFailure boolean
---@param rejects string the run of a cached outcome that is not fresh for this token (R58, rejections), or empty
---@param metadata string of the process, for people
---@return Leads | Follows | Outcome | Cached | Gone | Late
return function(flight, token, ttlMillis, notAfter, inbox, replaces, keepMillis, acceptsFailure, rejects, metadata)
  if notAfter - now <= 0 then return "Late" end
  local cancelledAt, cancellation
  ---@rare
  if replaces ~= "" then
    -- R37 (never following oneself): no process should follow a token that its own process has given up.
    local kind, joinNotAfter, rest = openFlight(flight, replaces)
    cancelledAt, cancellation = readCancellation(flight, kind, rest)
    if kind == "l" or kind == "f" then removeEntry(flight, replaces, tonumber(joinNotAfter)) end
  end
  local kind, joinNotAfter, rest = readFlight(flight, token)
  ---@rare
  if kind then return renewEntry(flight, token, ttlMillis, metadata, kind, joinNotAfter, rest) end
  if cancelledAt then return "Outcome", cancelledAt, cancellation end
  -- From now on, a process that joins again may come from a later run.
  if flight.cancelled then call("HDEL", flight.state, "#cancelled") end
  local cache = keepMillis > 0 and flight.cached ~= rejects and readCache(flight)
  local payload = cache and isFresh(cache, keepMillis, acceptsFailure) and call("HGET", flight.outcomes, flight.cached)
  if payload then return "Cached", flight.cached, payload end
  if flight.ends > now then
    local ends = now + ttlMillis
    if ends > flight.till then extendExpiry(flight, ends) end
    -- R44 (expiries first): an existing set already lasts long enough.
    local hasSet = call("EXISTS", flight.followers) == 1
    call("ZADD", flight.followers, text(ends), token)
    if not hasSet then call("PEXPIREAT", flight.followers, text(flight.till)) end
    call("HSET", flight.state, token, "f " .. notAfter .. " " .. inbox)
    return "Follows", ttlMillis, flight.ends - now, flight.forgottenAt and 1 or 0
  end
  -- Usually there is no key yet.
  local isNew = call("EXISTS", flight.state, flight.followers, flight.expiries, flight.outcomes) == 0
  ---@rare
  if not isNew then
    refuseForeign(flight)
    makeWayFor(flight, token)
    isNew = extendExpiry(flight, now + 2 * ttlMillis)
  end
  return leadFlight(flight, isNew, token, notAfter, ttlMillis, metadata, inbox)
end
