--- R65 (the high-water mark): one hash stands for the last fences of all records that have expired.
---
--- One argument follows the script's own, before that of a grace: the word `highwater`, `rw` or `r`, and the name. The
--- name is not among the KEYS, because an ACL or a proxy that refuses it would then refuse the whole script. For the
--- same reason, every command on it uses pcall.

-- The name of the mark, if there is one, and whether it may stand for the records that this script writes.
highWaterKey, mayRaiseHighWater = (function()
  local at = string.sub(ARGV[#ARGV], 1, 6) == "grace " and #ARGV - 1 or #ARGV
  local access, name = string.match(ARGV[at], "^highwater (rw?) (.+)$")
  return name, access == "rw"
end)()

-- The mark as this script found it, and as it is now. Both are nil until it is read, and false if it is refused.
highWaterFound, highWater = nil, nil

-- Whether a fence is further ahead than any step of the clock that the mark covers. It must not spread to other locks.
function isFarAhead(fence) return fence / 1000 > now + DAY + HOUR end

-- Returns the highest fence that an expired record can have had, as far as that is known.
function readHighWater()
  if highWaterFound == nil then
    highWaterFound = highWaterKey and tonumber(redis.pcall("HGET", highWaterKey, "fence") or 0) or false
    -- 0 would mean that the mark does not exist.
    if highWaterFound and isFarAhead(highWaterFound) then highWaterFound = 1 end
    highWater = highWaterFound
  end
  return highWaterFound or 0
end

-- Not if another program has a hash of that name, and not while the slot moves: a second copy of the mark would make
-- the move fail. A moving slot refuses a command on several keys if one is missing.
function mayCreateHighWater()
  return redis.pcall("EXISTS", highWaterKey) == 0 and type(redis.pcall("EXISTS", highWaterKey, KEYS[1])) == "number"
end

-- The first fence of each hour sets the expiry, to a day after that hour. Returns whether Redis has accepted it all.
function writeHighWater(fence)
  if highWater == 0 and not mayCreateHighWater() then return false end
  if type(redis.pcall("HSET", highWaterKey, "fence", fence)) == "table" then return false end
  local hour = math.floor(fence / 1000 / HOUR) * HOUR
  if highWater / 1000 >= hour then return true end
  if redis.pcall("PEXPIREAT", highWaterKey, text(math.max(now, hour) + HOUR + DAY)) == 1 then return true end
  -- R21 (everything expires): the next script must set the expiry, so it must not find this hour's fence.
  if highWater == 0 then
    redis.pcall("DEL", highWaterKey)
  else
    redis.pcall("HSET", highWaterKey, "fence", text(highWater))
  end
  return false
end

-- Raises the mark to a fence, given as text. Returns whether the mark stands for that fence now.
function raiseHighWater(fence)
  if not mayRaiseHighWater then return false end
  readHighWater()
  local number = fence + 0
  if not highWater or isFarAhead(number) then return false end
  if number <= highWater then return true end
  local isWritten = writeHighWater(fence)
  highWater = isWritten and number
  return isWritten
end
