-- Whatever is further ahead of the clock comes from a wrong clock.
MAX_AHEAD_MILLIS = 3600000

--- The record of a cron job, a hash.
---@class CronKeys
---@field record key

--- The record as JSON, or an empty string if there is none.
---@class Advanced
---@field record string

--- R70 (cron records): keeps the further of the stored record and the offered one, so a late copy changes nothing.
--- With an empty offer it only reads.
---@param keys CronKeys
---@param offer string
---@param tick digits
---@param step string
---@param expiresAt digits
---@return Advanced
return function(keys, offer, tick, step, expiresAt)
  local horizon = now + MAX_AHEAD_MILLIS
  if pinsKey then pcall(repin, keys.record) end
  local stored, storedTick, storedStep, at = unpack(call("HMGET", keys.record, "record", "tick", "step", "at"))
  if stored and at + 0 > horizon then stored = false end
  local isFurther = not stored or tick - storedTick > 0 or tick == storedTick and step - storedStep > 0
  if offer == "" or not isFurther or tick + 0 > horizon then return "Advanced", stored or "" end
  -- R8 (failure isolation): after a delete, a full Redis accepts writes.
  call("HDEL", keys.record, "")
  call("HSET", keys.record, "record", offer, "tick", tick, "step", step, "at", nowDigits)
  call("PEXPIREAT", keys.record, expiresAt)
  if pinsKey then pcall(pin, keys.record, expiresAt) end
  return "Advanced", offer
end
