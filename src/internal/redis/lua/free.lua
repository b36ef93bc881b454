--- Shortcuts for the most frequent requests: acquiring a free lock, and releasing a lock that has no waiter. They read
--- the record that lock.lua describes. `found` is a reply with its fields # and #1.
---
--- These functions convert digits by calculating with them, which is faster than `tonumber`.

-- Checks that the lock has this limit, that it has no holder, waiter or tombstone, and that its record lasts long
-- enough. Returns the last fence, and the description of the lock before and after it; or nothing.
function readFree(found, limit, ends)
  if found[2] or not found[1] then return nil end
  local before, its, till, last, after = string.match(found[1], "^(2 0 0 (%d+) (%d+) )(%d+)( %d+ )")
  if its == limit and ends <= till - DAY then return last + 0, before, after end
end

-- Grants a lock if it has no data, because it is new or was not used for a day. Returns whether it did. The result is
-- that of `holdLock`, in a third of the time. The record has its expiry before it has a holder (R44).
function holdNew(record, order, token, ends, limit, entry, fence)
  if call("EXISTS", record, order) ~= 0 then return false end
  local till = text(ends + DAY + HOUR)
  call("HSET", record, "#", NEW)
  call("PEXPIREAT", record, till)
  call("HSET", record, "#", "2 0 0 " .. limit .. " " .. till .. " " .. fence .. " 0 " .. token, "#1", entry)
  return true
end

-- Locks that were granted together have the same entry, so a script remembers the last one that it has parsed.
parsed, parsedEnds, parsedFence, parsedDelay = "", 0, 0, 0

-- Checks that the token holds the lock, with no other holder, waiter or tombstone. Returns the expiry of the record,
-- and the end and the fence of the entry; or nothing.
function heldAlone(token, found)
  local till, holder = string.match(found[2] and found[1] or "", "^2 0 0 %d+ (%d+) %d+ %d+ (.*)$")
  if holder ~= token then return nil end
  if found[2] ~= parsed then
    local ends, fence, delay = string.match(found[2], "^(%d+) (%d+) %d+ %d+ %d%+?(%d*) ")
    if not ends then return nil end
    parsed, parsedEnds, parsedFence, parsedDelay = found[2], ends + 0, fence + 0, delay == "" and 0 or delay + 0
  end
  -- R48: the lease ends before its entry.
  if parsedEnds - parsedDelay > now then return till, parsedEnds, parsedFence end
end

-- Releases a lock that is held alone. Returns whether it did.
function leaveAlone(record, token, found)
  local till, ends, fence = heldAlone(token, found)
  if not till then return false end
  -- An earlier lease has set the expiry, and this one took less than a second. So the key is probably busy.
  if ends ~= till - DAY - HOUR and nowMicros - fence < 1000000 then
    call("HDEL", record, "#1", token)
    return true
  end
  -- A new hash takes less than half the memory of one that had longer fields, and this one may stay unused for a day.
  call("DEL", record)
  call("HSET", record, "#", string.sub(found[1], 1, -#token - 1))
  -- R21: the record must not stay forever, even if Redis refuses the expiry.
  if redis.pcall("PEXPIREAT", record, till) ~= 1 then call("DEL", record) end
  return true
end

-- The next four functions are for a request whose `size` locks have their keys from `KEYS[key]` on. Each returns
-- whether it has carried out the request. `least` is `fence` as a number.

function holdOne(key, _, token, ends, limit, entry, fence, least)
  local found = redis.pcall("HMGET", KEYS[key], "#", "#1")
  local last, before, after = readFree(found, limit, ends)
  if not last then return found[1] == false and holdNew(KEYS[key], KEYS[key + 1], token, ends, limit, entry, fence) end
  return last < least and call("HSET", KEYS[key], "#", before .. fence .. after .. token, "#1", entry)
end

function leaveOne(key, _, token) return leaveAlone(KEYS[key], token, redis.pcall("HMGET", KEYS[key], "#", "#1")) end

-- Locks that were last held together have the same record, which is parsed once.
function holdSeveral(key, size, token, ends, limit, entry, fence, least)
  local try, states, seen, state = redis.pcall, {}, nil, nil
  for i = 1, size do
    local found = try("HMGET", KEYS[key + 2 * i - 2], "#", "#1")
    if found[1] == false then
      if call("EXISTS", KEYS[key + 2 * i - 2], KEYS[key + 2 * i - 1]) ~= 0 then return false end
      seen, state = nil, nil
    elseif not seen or found[1] ~= seen or found[2] then
      local last, before, after = readFree(found, limit, ends)
      if not last or last >= least then return false end
      seen, state = found[1], before .. fence .. after .. token
    end
    states[i] = state
  end
  for i = 1, size do
    if states[i] then
      call("HSET", KEYS[key + 2 * i - 2], "#", states[i], "#1", entry)
    else
      holdNew(KEYS[key + 2 * i - 2], KEYS[key + 2 * i - 1], token, ends, limit, entry, fence)
    end
  end
  return true
end

-- Also returns the replies if the token held each lock alone. Some of them can be failures.
function leaveSeveral(key, size, token)
  local try, state, entry = redis.pcall, nil, nil
  for i = 1, size do
    local found = try("HMGET", KEYS[key + 2 * i - 2], "#", "#1")
    if (i == 1 or found[1] ~= state or found[2] ~= entry) and not heldAlone(token, found) then return false end
    state, entry = found[1], found[2]
  end
  local replies, released, isDone = {}, { "Holder" }, true
  for i = 1, size do
    local done = try("HDEL", KEYS[key + 2 * i - 2], "#1", token)
    replies[i] = released
    if type(done) == "table" then replies[i], isDone = { "Failed", wordsOf(done) }, false end
  end
  return isDone, replies
end
