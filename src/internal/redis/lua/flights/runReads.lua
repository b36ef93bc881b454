--- See readCached.lua.
---@class LookupTerms
---@field keepMillis integer
---@field staleMillis integer
---@field acceptsFailure boolean
---@field maxAgeMillis integer

--- Runs a batch of cache reads. The arguments are groups of requests with the same terms, as in runFlights.lua, but
--- their tokens are the runs that the process knows, or empty.
---
--- The reply is the time in milliseconds, and the answers. Each is the reply of readCached.lua with 0 for its time, or
--- the text of an error.
---@return string
return function()
  local function answerOf(ok, kind, ...)
    if ok then return { 0, kind, ... } end
    return messageOf(kind)
  end
  -- One table is reused for all flights. It is cheaper to create with its fields than to let it grow.
  local flight = { state = "", outcomes = "", cached = false }
  local answers, at, key = {}, 1, 1
  while at < #ARGV do
    local lookupTerms, after = readLookupTerms(at + 3)
    local keep, stale, maxAge = lookupTerms.keepMillis, lookupTerms.staleMillis, lookupTerms.maxAgeMillis
    local runs, width = ARGV[at + 2], #ARGV[at + 2] / ARGV[at + 1]
    for i = 1, ARGV[at + 1] + 0 do
      flight.state, flight.outcomes = KEYS[key], KEYS[key + 1]
      answers[#answers + 1] = answerOf(pcall(readCached, flight, keep, stale, lookupTerms.acceptsFailure, maxAge,
        string.sub(runs, (i - 1) * width + 1, i * width)))
      key = key + 2
    end
    at = after
  end
  return { nowDigits, answers }
end
