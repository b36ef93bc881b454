--- Deletes the cached outcome, and marks the present run as forgotten, because it may have read the data before they
--- changed (R55, read your writes).
---@param flight FlightKeys
---@label dropKept
return function(flight)
  openFlight(flight, "")
  -- R8 (failure isolation): the script reads each key before the first write. After a delete, a full Redis accepts
  -- writes.
  findExpired(flight)
  dropCache(flight)
  if flight.leader and not flight.forgottenAt then
    call("HSET", flight.state, "#unkept", flight.leader, "#unkeptAt", nowDigits)
  end
  if flight.cached then closeFlight(flight) end
end
