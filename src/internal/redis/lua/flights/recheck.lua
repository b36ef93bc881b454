--- The one of a flight's keys that names its cached run.
---@class StateKey
---@field state key

--- Reads the run that each flight has cached, or an empty string (R89, rechecks). Changes nothing.
---@param flights StateKey[]
---@return string[]
return function(flights)
  local runs = {}
  for i = 1, #flights do runs[i] = call("HGET", flights[i].state, "#kept") or "" end
  return runs
end
