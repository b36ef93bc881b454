--- Shortcuts for the most frequent requests: acquiring free locks, and releasing locks that have no waiter. They write
--- what the general path would, and save about half of Redis's time for a request with several locks.
---
--- They read the record that lock.lua describes. `found` is a reply with its fields #, #1 and that of the token. They
--- return the reply for the first lock, so that a caller that must take another path need not read it again.

-- Checks that the lock has this limit, that it has no holder, waiter or tombstone, and that its record lasts long
-- enough. Returns the last fence, and the description of the lock before and after it; or nothing.
function readFree(found, limit, ends)
  if found[2] or not found[1] then return nil end
  local before, itsLimit, till, last, after = string.match(found[1], "^(2 0 0 (%d+) (%d+) )(%d+)( %d+ )")
  if itsLimit == limit and ends <= till - DAY then return last, before, after end
end

-- Creates the record of a lock that is new, or was not used for a day, and returns its description with a holder. R44
-- (expiries first): the record has its expiry before it has a holder.
function createRecord(record, token, ends, limit, fence)
  local till = text(ends + DAY + HOUR)
  call("HSET", record, "#", NEW)
  call("PEXPIREAT", record, till)
  return "2 0 0 " .. limit .. " " .. till .. " " .. fence .. " 0 " .. token
end

-- Grants all locks with this fence and this entry if all are free. Returns whether it did.
function grantFree(locks, token, ends, limit, entry, fence)
  local states, first = {}, nil
  for i = 1, #locks do
    local lock = locks[i]
    local found = redis.pcall("HMGET", lock.record, "#", "#1", token)
    first = first or found
    local last, before, after = readFree(found, limit, ends)
    if last and last - fence < 0 then
      states[i] = before .. fence .. after .. token
    elseif found[1] ~= false or call("EXISTS", lock.record, lock.order) ~= 0 then
      return false, first
    end
  end
  for i = 1, #locks do
    local record = locks[i].record
    call("HSET", record, "#", states[i] or createRecord(record, token, ends, limit, fence), "#1", entry)
  end
  return true, first
end

-- Locks that were granted together have the same entry, so a script remembers the last one that it has parsed.
parsed, parsedEnds, parsedFence, parsedDelay = "", 0, 0, 0

-- Checks that the token holds the lock, with no other holder, waiter or tombstone. Returns the expiry of the record,
-- and the end and the fence of the entry; or nothing.
function readSoleHolder(token, found)
  local till, holder = string.match(found[2] and found[1] or "", "^2 0 0 %d+ (%d+) %d+ %d+ (.*)$")
  if holder ~= token then return nil end
  if found[2] ~= parsed then
    local ends, fence, delay = string.match(found[2], "^(%d+) (%d+) %d+ %d+ %d%+?(%d*) ")
    if not ends then return nil end
    parsed, parsedEnds, parsedFence, parsedDelay = found[2], ends + 0, fence + 0, delay == "" and 0 or delay + 0
  end
  -- R48 (lock delay): the lease ends before its entry.
  if parsedEnds - parsedDelay > now then return till, parsedEnds, parsedFence end
end

-- `idle` has the description and the expiry of a record that is to be compacted.
function removeSoleHolder(record, token, idle)
  if idle then compactRecord(record, idle.state, idle.till) else call("HDEL", record, "#1", token) end
end

-- Releases all locks if the token is the sole holder of each. Returns whether it was. The third result has the
-- replies of the locks whose release has failed (R8, failure isolation), if there are any.
function releaseSole(locks, token)
  local idle, first = nil, nil
  for i = 1, #locks do
    local lock = locks[i]
    local found = redis.pcall("HMGET", lock.record, "#", "#1", token)
    first = first or found
    local till, ends, fence = readSoleHolder(token, found)
    if not till then return false, first end
    if not isHotKey(till, ends, fence) then
      idle = idle or {}
      idle[i] = { state = string.sub(found[1], 1, -#token - 1), till = till }
    end
  end
  local failures
  for i = 1, #locks do
    local ok, thrown = pcall(removeSoleHolder, locks[i].record, token, idle and idle[i])
    if not ok then
      failures = failures or {}
      failures[i] = { "Failed", messageOf(thrown) }
    end
  end
  return true, first, failures
end

-- The reply of `leave` after `releaseSole`.
function releasedReplies(locks, failures)
  local replies = {}
  for i = 1, #locks do replies[i] = failures and failures[i] or { "Holder" } end
  return replies
end
