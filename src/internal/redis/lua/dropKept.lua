--- Deletes the cached outcome, and prevents the present run from caching one, because it may have begun before the data
--- changed. The followers of that run still get its outcome.
---@param flight FlightKeys
return function(flight)
  local leader, cached = unpack(call("HMGET", flight.state, "#leader", "#kept"))
  -- R8 (failure isolation): the script reads each key before the first write. A full Redis accepts a delete.
  call("HLEN", flight.outcomes)
  call("HDEL", flight.state, "#kept", "#keep")
  if cached then call("HDEL", flight.outcomes, cached) end
  if leader then call("HSET", flight.state, "#unkept", leader) end
end
