--- Ends the flight without an outcome, after Redis has refused to store one. Redis may still accept deletes, so the
--- script only deletes, and reads no other keys (R38, refused outcomes).
---@param flight FlightKeys
---@param token string
return function(flight, token)
  local leader = call("HGET", flight.state, "#leader")
  if not leader then refuseForeign(flight) end
  if leader ~= token then return end
  call("HDEL", flight.state, "#leader", "#ends", "#ttl", "#about", "#inbox", token)
  -- This includes dead followers, because their entries cannot be found without the set.
  local followers = call("ZRANGE", flight.followers, 0, -1, "WITHSCORES")
  for at = 1, #followers, 2 do
    local kind, _, inbox = readEntry(flight, followers[at])
    if kind and tonumber(followers[at + 1]) > now then addFlightEvent(inbox, "refused", followers[at]) end
    call("HDEL", flight.state, followers[at])
  end
  call("DEL", flight.followers)
  publish()
end
