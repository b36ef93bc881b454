-- When the run of the cached outcome began. If that is unknown, its end stands in for it, because a payment must rather
-- stay cached than run twice.
function cachedRunBeganAt(flight)
  local began, entry = unpack(call("HMGET", flight.state, "#began", flight.cached))
  local run, beganAt = string.match(began or "", "^(%S+) (%d+)$")
  if run == flight.cached then return beganAt end
  local _, _, finishedAt = parseEntry(entry)
  return finishedAt
end

function leaderBeganAt(flight)
  local _, _, beganAt = readEntry(flight, flight.leader)
  return beganAt
end

--- Deletes the cached outcome, and marks the present run as forgotten, because it may have read the data before they
--- changed (R55, read your writes).
---@param flight FlightKeys
---@param calledAt integer for a repeat, by the server's clock: it spares the runs that have begun later. Otherwise 0
---@param ageMillis integer for a repeat: a lower bound of the time since its call
---@param notAfter integer from then on, its call has failed, and newer runs may have begun (R3, late requests). Or 0
---@return Accepted | Late
---@label dropKept
return function(flight, calledAt, ageMillis, notAfter)
  if notAfter > 0 and now >= notAfter then return "Late" end
  openFlight(flight, "")
  -- R8 (failure isolation): the script reads each key before the first write. After a delete, a full Redis accepts
  -- writes.
  findExpired(flight)
  local sparesCache, sparesLeader = false, false
  -- R92 (repeated forgets).
  ---@rare
  if calledAt > 0 then
    -- Both are upper bounds. The first is late if the process knows this clock from a slow reply, as after an outage.
    calledAt = math.min(calledAt, now - ageMillis)
    sparesCache = flight.cached and (tonumber(cachedRunBeganAt(flight)) or 0) > calledAt
    sparesLeader = flight.leader and (tonumber(leaderBeganAt(flight)) or 0) > calledAt
  end
  if not sparesCache then dropCache(flight) end
  if flight.leader and not flight.forgottenAt and not sparesLeader then
    call("HSET", flight.state, "#unkept", flight.leader, "#unkeptAt", nowDigits)
  end
  if flight.cached then closeFlight(flight) end
  return "Accepted"
end
