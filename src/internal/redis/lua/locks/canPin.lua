--- A key that is never written. It selects the server, and in a cluster the set of pins.
---@class ProbeKeys
---@field probe key

---@class Pinning
---@field evictsBy string the policy by which the server evicts keys; empty if it evicts none, or does not say
---@field isAllowed boolean whether pins help against that policy, and the server accepts all their commands

--- Tries the commands of R86 (pins), and changes nothing.
---@param keys ProbeKeys
---@param evictsBy string the policy, if the process knows it
---@return Pinning
return function(keys, evictsBy)
  local info = evictsBy == "" and redis.pcall("INFO", "memory")
  if type(info) == "string" and string.find(info, "maxmemory:[1-9]") then
    evictsBy = string.match(info, "maxmemory_policy:(%a+%-%a+)") or ""
  end
  if not highWaterKey or not string.find(evictsBy, "^volatile") then return "Pinning", evictsBy, 0 end
  local pins = highWaterKey .. PINS
  local commands = {
    { "ZADD", pins, "XX", "0", "" }, { "ZREM", pins, "" }, { "ZSCORE", pins, "" }, { "ZRANGEBYSCORE", pins, "0", "0" },
    { "PERSIST", keys.probe }, { "PTTL", keys.probe }
  }
  for _, command in ipairs(commands) do
    local reply = redis.pcall(unpack(command))
    -- A full Redis makes room again.
    local refusal = type(reply) == "table" and reply.err
    if refusal and not string.find(refusal, "OOM ") then return "Pinning", evictsBy, 0 end
  end
  return "Pinning", evictsBy, 1
end
