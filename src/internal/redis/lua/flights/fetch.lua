--- Reads the outcome for a token that has followed, of any size. Changes nothing.
---@param flight FlightKeys
---@param token string
---@return Outcome | Gone
return function(flight, token)
  local kind, _, rest = openFlight(flight, token)
  if kind == "o" then return readOutcome(flight, rest) end
  return "Gone"
end
