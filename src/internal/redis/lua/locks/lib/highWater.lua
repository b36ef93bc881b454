--- R65 (the high-water mark): one hash stands for the last fences of all records that have expired.
---
--- One argument follows the script's own, before that of a grace: the word `highwater`, a mode, and the name. The
--- name is not among the KEYS, because an ACL or a proxy that refuses it would then refuse the whole script. For the
--- same reason, every command on it uses pcall.
---
--- - `rw` reads and raises the mark, and `r` only reads it.
--- - `rp` is like `rw`, and pins (R86, pins).
--- - `rs` and `s` are like `rw` and `r`, and sweep the pins that remain from earlier.

highWaterArgument = ARGV[hasGraceArgument and #ARGV - 1 or #ARGV]

-- The argument up to the name, if the mode has two letters. A pattern would take longer.
highWaterMode = string.sub(highWaterArgument, 1, 13)

-- Whether the mark may stand for the records that this script writes.
mayRaiseHighWater = highWaterMode == "highwater rw " or highWaterMode == "highwater rp "
  or highWaterMode == "highwater rs "

-- The name of the mark, if there is one.
highWaterKey = mayRaiseHighWater and string.sub(highWaterArgument, 14)
  or string.match(highWaterArgument, "^highwater [rs] (.+)$")

-- The mark as this script found it, and as it is now. Both are nil until it is read, and false if it is refused.
highWaterFound, highWater = nil, nil

-- Whether a fence is further ahead than any step of the clock that the mark covers. It must not spread to other locks.
function isFarAhead(fence) return fence / 1000 > now + DAY + HOUR end

-- Returns the highest fence that an expired record can have had, as far as that is known.
function readHighWater()
  if highWaterFound == nil then
    local found = highWaterKey and tonumber(redis.pcall("HGET", highWaterKey, "fence") or 0) or false
    -- 0 would mean that the mark does not exist.
    highWaterFound = found and isFarAhead(found) and 1 or found
    highWater = highWaterFound
  end
  return highWaterFound or 0
end

-- Not if another program has a hash of that name, and not while the slot moves: a second copy of the mark would make
-- the move fail. A moving slot refuses a command on several keys if one is missing.
function mayCreateHighWater()
  return redis.pcall("EXISTS", highWaterKey) == 0 and type(redis.pcall("EXISTS", highWaterKey, KEYS[1])) == "number"
end

-- Sets the expiry, to a day after this hour. Returns whether Redis has accepted it.
function expireHighWater(hour)
  if redis.pcall("PEXPIREAT", highWaterKey, digitsOf(math.max(now, hour) + HOUR + DAY)) == 1 then return true end
  -- R21 (everything expires): the next script must set the expiry, so it must not find this hour's fence.
  if highWater == 0 then
    redis.pcall("DEL", highWaterKey)
  else
    redis.pcall("HSET", highWaterKey, "fence", digitsOf(highWater))
  end
  return false
end

-- Raises the mark to a fence, given as text. Returns whether the mark stands for that fence now.
function raiseHighWater(fence)
  if not mayRaiseHighWater then return false end
  if highWater == nil then readHighWater() end
  local number = numberOf(fence)
  if not highWater or isFarAhead(number) then return false end
  if number <= highWater then return true end
  local mayWrite = true
  ---@rare
  if highWater == 0 then mayWrite = mayCreateHighWater() end
  local added = mayWrite and redis.pcall("HSET", highWaterKey, "fence", fence)
  local isWritten = added == 0 or added == 1
  -- The first fence of each hour sets the expiry.
  local hour = (number - number % (HOUR * 1000)) / 1000
  ---@rare
  if isWritten and highWater / 1000 < hour then isWritten = expireHighWater(hour) end
  highWater = isWritten and number
  return isWritten
end
