--- An outcome that is so long that it is sent only on request.
---@class Stored
---@field finishedAt integer

---@class FlightRenewal
---@field flight FlightKeys
---@field token string
---@field ttlMillis integer

function refreshEntry(item, metadata)
  local flight = item.flight
  local kind, notAfter, rest = openFlight(flight, item.token)
  -- R8 (failure isolation): a delete that deletes nothing. After it, a full Redis accepts writes.
  call("HDEL", flight.state, "#")
  local expired, followers = findExpired(flight)
  if #expired + #followers > 0 then
    sweepFlight(flight, expired, followers)
    kind, notAfter, rest = openFlight(flight, item.token)
  end
  local answer = { renewEntry(flight, item.token, item.ttlMillis, metadata, kind, notAfter, rest) }
  if answer[1] == "Outcome" and #answer[3] > MAX_INLINE_BYTES then return { "Stored", answer[2] } end
  return answer
end

--- Renews leaders and keeps followers alive. If a flight has no leader, one of its followers becomes the leader.
---@param metadata string of the process, for people
---@param items FlightRenewal[]
---@return (Leads | Follows | Outcome | Stored | Gone | Failed)[]
return function(metadata, items)
  local answers = {}
  for i, item in ipairs(items) do answers[i] = attempt(refreshEntry, item, metadata) end
  return answers
end
