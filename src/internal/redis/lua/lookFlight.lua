--- The leader and the number of followers. `ledMillis` is negative if there is no leader.
---@class SeenFlight
---@field ledMillis integer
---@field remainingMillis integer
---@field followers integer
---@field metadata string of the process that leads; empty if it is unknown

--- Reads the flight, and changes nothing. Tokens are secrets, so the reply has none (R19, secret tokens).
---@param flight FlightKeys
---@return SeenFlight
return function(flight)
  readFlight(flight, "")
  if flight.ends <= now then return "SeenFlight", -1, 0, countFollowers(flight), "" end
  local _, _, since = readEntry(flight, flight.leader)
  local led = math.max(0, now - (tonumber(since) or now))
  -- A process of an earlier version leaves the metadata of the previous leader here.
  local token, metadata = string.match(call("HGET", flight.state, "#about") or "", "^(%S+) (.*)$")
  return "SeenFlight", led, flight.ends - now, countFollowers(flight), token == flight.leader and metadata or ""
end
