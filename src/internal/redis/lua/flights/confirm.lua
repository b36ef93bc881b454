---@class Confirmation
---@field flight FlightKeys
---@field token string

-- How many entries to search for another reader (R22, short scripts). The first or second is usually one.
MAX_READERS_SEARCHED = 64

-- Whether a follower may still read the outcome of the run. The entries of all its followers expire at `readableUntil`,
-- so the expiry index finds them, whichever version has finished the run.
function mayHaveReader(flight, run, readableUntil)
  for offset = 0, MAX_READERS_SEARCHED - 1 do
    local token = call("ZRANGEBYSCORE", flight.expiries, readableUntil, readableUntil, "LIMIT", text(offset), "1")[1]
    if not token then return false end
    local kind, _, rest = readEntry(flight, token)
    if kind == "o" and select(2, parseFollowed(rest)) == run then return true end
  end
  return true
end

function confirmEntry(flight, token)
  local kind, notAfter, rest = readFlight(flight, token)
  local readableUntil = kind == "o" and call("ZSCORE", flight.expiries, token)
  if not readableUntil then return end
  -- R8 (failure isolation): a delete that deletes nothing. After it, a full Redis accepts writes.
  call("HDEL", flight.state, "#")
  -- The tombstone comes first. If the script stopped in between, a copy would take the new expiry for that of the run.
  call("HSET", flight.state, token, "x " .. notAfter .. " ")
  if notAfter - readableUntil < 0 then call("ZADD", flight.expiries, "XX", notAfter, token) end
  local _, run = parseFollowed(rest)
  if mayHaveReader(flight, run, readableUntil) then return end
  if run == flight.cached then endRetention(flight) else call("HDEL", flight.outcomes, run) end
end

--- Records that followers have their outcomes, and deletes each payload that is no longer needed (R67, confirmed
--- outcomes). A copy finds tombstones, and changes nothing.
---@param items Confirmation[]
---@label confirmOutcomes
return function(items)
  for _, item in ipairs(items) do attempt(confirmEntry, item.flight, item.token) end
end
