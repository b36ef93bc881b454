--- The leader and the number of followers. `ledMillis` is negative if there is no leader.
---@class SeenFlight
---@field ledMillis integer
---@field remainingMillis integer
---@field followers integer
---@field metadata string of the process that leads
---@field cache SeenCache[] one or none

--- The cached outcome, without its payload.
---@class SeenCache
---@field ageMillis integer
---@field keepMillis integer
---@field staleMillis integer
---@field isFailure boolean

--- Reads the flight, and changes nothing. Tokens are secrets, so the reply has none (R19, secret tokens).
---@param flight FlightKeys
---@return SeenFlight
---@label lookFlight
return function(flight)
  readFlight(flight, "")
  local cache = readCache(flight)
  local seen = { cache and { "SeenCache", cache.age, cache.keep, cache.stale, cache.isFailure and 1 or 0 } }
  if flight.ends <= now then return "SeenFlight", -1, 0, countFollowers(flight), "", seen end
  local _, _, since = readEntry(flight, flight.leader)
  local led = math.max(0, now - (tonumber(since) or now))
  local metadata = string.match(call("HGET", flight.state, "#about") or "", "^%S+ (.*)$") or ""
  return "SeenFlight", led, flight.ends - now, countFollowers(flight), metadata, seen
end
