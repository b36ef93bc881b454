-- Whatever is further ahead of the clock comes from a wrong clock.
MAX_AHEAD_MILLIS = 3600000

--- The record of a cron job, a hash.
---@class CronKeys
---@field record key

--- The record as JSON, or an empty string if there is none.
---@class Advanced
---@field record string
---@field pauseOrder string 0 if the job was never paused
---@field pauseUntil string

--- R70 (cron records): keeps the further of the stored record and the offered one, so a late copy changes nothing.
--- With an empty offer it only reads. R93 (pauses): it also keeps the later of two pauses, and the key outlasts that.
---@param keys CronKeys
---@param offer string
---@param tick digits
---@param step string
---@param expiresAt digits
---@param pauseOrder digits 0 offers no pause
---@param pauseUntil digits
---@return Advanced
return function(keys, offer, tick, step, expiresAt, pauseOrder, pauseUntil)
  local horizon = now + MAX_AHEAD_MILLIS
  if pinsKey then pcall(repin, keys.record) end
  local stored, storedTick, storedStep, at, order, ends =
    unpack(call("HMGET", keys.record, "record", "tick", "step", "at", "pauseOrder", "pauseUntil"))
  order, ends = order or "0", ends or "0"
  if stored and at + 0 > horizon then stored = false end
  local isFurther = not stored or tick - storedTick > 0 or tick == storedTick and step - storedStep > 0
  local isTaken = offer ~= "" and isFurther and tick + 0 <= horizon
  local isLater = pauseOrder - order > 0 or pauseOrder == order and pauseUntil - ends > 0
  if not isTaken and not isLater then return "Advanced", stored or "", order, ends end
  -- R8 (failure isolation): after a delete, a full Redis accepts writes.
  call("HDEL", keys.record, "")
  if isTaken then
    stored = offer
    call("HSET", keys.record, "record", offer, "tick", tick, "step", step, "at", nowDigits)
  end
  if isLater then
    order, ends = pauseOrder, pauseUntil
    call("HSET", keys.record, "pauseOrder", order, "pauseUntil", ends)
  end
  if ends - expiresAt > 0 then expiresAt = ends end
  call("PEXPIREAT", keys.record, expiresAt)
  if pinsKey then pcall(pin, keys.record, expiresAt) end
  return "Advanced", stored or "", order, ends
end
