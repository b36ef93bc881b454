--- Removes a token, and prevents a late copy of its join from restoring it until `tombstoneUntil`. If the token led,
--- the followers are notified, and the first one to refresh becomes the leader (R34, followers outlive leaders).
---@param flight FlightKeys
---@param token string
---@param tombstoneUntil integer by the server's clock
---@param returnsRevalidation boolean whether the next reader of a stale outcome revalidates it (R56, stale outcomes)
return function(flight, token, tombstoneUntil, returnsRevalidation)
  local kind, notAfter = openFlight(flight, token)
  -- R8 (failure isolation): a delete that deletes nothing. After it, a full Redis accepts writes.
  call("HDEL", flight.state, "#")
  local expired, followers = findExpired(flight)
  if #expired + #followers > 0 then
    sweepFlight(flight, expired, followers)
    kind, notAfter = openFlight(flight, token)
  end
  if returnsRevalidation then call("HDEL", flight.state, "#retry") end
  if kind and kind ~= "l" and kind ~= "f" then return end
  if flight.leader == token then
    for _, follower in ipairs(livingFollowers(flight)) do
      local hasEntry, _, inbox = readEntry(flight, follower)
      if hasEntry then addFlightEvent(inbox, "moved", follower) end
    end
  end
  removeEntry(flight, token, tonumber(notAfter or tombstoneUntil))
  closeFlight(flight)
  publish()
end
