--- Functions that the scripts for locks share. Semaphores and read-write locks are locks with more permits.
---
--- The record of a lock has a field for each token, `kind ends number permits limit subscribed inbox metadata`:
---
--- - h: a holder, until `ends`. The number is its fence. With the inbox `-` it is a reservation: no process works under
---   it any more. If `subscribed` is like `1+5000`, the lease ends 5000 ms before `ends`, and its delay follows (R48,
---   lock delay).
--- - w: a waiter, alive until `ends`. The number is its place in the queue.
--- - x: a tombstone. Until `ends`, no copy of its acquire can create the token again (R15, tombstones).
---
--- The only holder, or the first one, is in the field `#1`, as `ends number permits limit subscribed inbox metadata`.
--- If its token also has a field, from the time when it waited, that field does not count.
---
--- The field `#` describes the lock itself, as `2 sweepAt others limit till last place holder`:
---
--- - 2 is the version of the record. Scripts refuse any other version.
--- - sweepAt: when to look for expired entries in the order; 0 if the order is empty.
--- - others: the permits of the holders in the order.
--- - limit: the number of permits, by the latest acquire (R12, semaphore limits).
--- - till: the expiry of the lock's keys.
--- - last: the last fence.
--- - place: the last place in the queue.
--- - holder: the token of `#1`, while that field exists.
---
--- Each step changes a record by one HSET or one HDEL, so the record is consistent wherever a script stops (R44,
--- expiries first).

--- The two keys of a lock, in one slot. Lua builds only the names of version 1, and those in pins.lua.
---@class LockKeys
---@field record key hash, described above. In version 1 this name was that of a string, the last fence
---@field order key sorted set: waiters by place; other holders, tombstones and skipped waiters by their end

-- The scores at which the holders and the tokens that stand aside begin. Lower scores are places in the queue.
LEASES = 4000000000000000
ASIDE = 6000000000000000
-- The width of such a part. Every time in milliseconds fits into it.
SCORE_RANGE = 1000000000000000

NEW = "2 0 0 1 0 0 0 "
-- Stands for a record that Redis has evicted while the order still exists. All permits count as held until all leases
-- in the order have ended (R46, evicted data).
LOST = "2 1 1000000000000 1 0 0 0 "

-- Version 1 had a string in place of the record, the last fence. Of its other keys, `state` is a hash that exists while
-- the lock is in use, and `held` has the holders by the end of their leases.
function version1Key(keys, part) return string.sub(keys.record, 1, -6) .. part end

-- Returns up to `count` holders of a lock of version 1, in the format of `#1`. The lease that ends first comes first.
function version1Holders(keys, count)
  local after, holders = "(" .. text(now), {}
  local found = call("ZRANGEBYSCORE", version1Key(keys, "held"), after, "+inf", "WITHSCORES", "LIMIT", "0", count)
  for at = 1, #found, 2 do
    local entry = call("HGET", version1Key(keys, "state"), found[at]) or ""
    local permits, limit, fence, about = string.match(entry, "^h (%d+) (%d+) (%d+) (.*)$")
    if fence then
      holders[#holders + 1] = found[at + 1] .. " " .. fence .. " " .. permits .. " " .. limit .. " " .. about
    end
  end
  return holders
end

-- Reads a lock of version 1 as if it were a record, in which all permits are held while the lock is in use. It writes
-- nothing, so those keys count until an acquire finds the lock free.
function readVersion1(keys)
  local last = redis.pcall("GET", keys.record)
  if type(last) ~= "string" or not string.match(last, "^%d+$") then return nil end
  local limit, holder = call("HGET", version1Key(keys, "state"), "#limit"), version1Holders(keys, "1")[1]
  local others = (limit or holder) and "1000000000000" or "0"
  return { "2 0 " .. others .. " " .. (limit or "1") .. " 0 " .. last .. " 0 -", holder }
end

-- Reads a lock and the entry of a token. R8 (failure isolation): a key of another type, or a hash of another program,
-- makes the script fail before it writes. Numbers stay text until a script calculates with them. `found` is a reply to
-- the first HMGET here, if the caller has read it already. A script that `isReadOnly` may lack the permission for
-- EXISTS.
function openLock(keys, token, found, isReadOnly)
  found = found or redis.pcall("HMGET", keys.record, "#", "#1", token)
  local isVersion1 = false
  if found.err then
    found = readVersion1(keys)
    isVersion1 = found ~= nil
    -- Fails with the error of Redis, unless the key has changed in between.
    if not found then found = call("HMGET", keys.record, "#", "#1", token) end
  end
  if not found[1] and not isReadOnly and call("EXISTS", keys.record) == 1 then
    error("WRONGTYPE another program keeps a hash in place of this lock", 0)
  end
  local state = found[1] or call("ZCARD", keys.order) > 0 and LOST or NEW
  local sweepAt, others, limit, till, last, place, holder =
    string.match(state, "^2 (%d+) (%d+) (%d+) (%d+) (%d+) (%d+) (.*)$")
  if not sweepAt then error("WRONGTYPE another version of effect-dlock keeps this lock", 0) end
  local lock = {
    record = keys.record, order = keys.order, isVersion1 = isVersion1,
    sweepAt = sweepAt, others = others, limit = limit, till = till, last = last, place = place,
    -- The entry of one token, until it changes.
    known = token, entry = found[3],
    -- The first holder. `held` has its permits until its entry ends.
    holder = "", held = 0, ends = 0, fence = "0", about = ""
  }
  if found[2] then
    local ends, fence, permits, about = string.match(found[2], "^(%d+) (%d+) (%d+) (.*)$")
    lock.holder, lock.ends, lock.fence, lock.about = holder, tonumber(ends), fence, about
    if lock.ends > now then lock.held = tonumber(permits) end
  end
  return lock
end

-- Returns the first token in the order and its score as text, or nothing. The lock caches both until they may change.
function firstInOrder(lock)
  lock.first = lock.first or call("ZRANGE", lock.order, "0", "0", "WITHSCORES")
  return lock.first[1], lock.first[2]
end

-- Whether the queue has a waiter, dead or alive.
function isQueued(lock)
  local token, score = firstInOrder(lock)
  return token and tonumber(score) < LEASES
end

-- Whether the entry of the first holder has ended, or perhaps one in the order.
function hasExpired(lock)
  return lock.holder ~= "" and lock.held == 0 or lock.sweepAt ~= "0" and tonumber(lock.sweepAt) <= now
end

-- The permits that no lease has.
function unusedPermits(lock) return lock.limit - lock.others - lock.held end

-- Those of them that waiters and new callers may get now. R42 (restart grace): there are none during a grace.
function grantablePermits(lock) return graceUntil() > now and 0 or unusedPermits(lock) end

-- Reads the entry of a token that is in the order: kind, ends, number, permits, and the rest; or nothing.
function readToken(lock, token)
  if token == lock.holder then return "h", lock.ends, lock.fence, lock.held, lock.about end
  local entry = token == lock.known and lock.entry or token ~= lock.known and call("HGET", lock.record, token)
  if not entry then return nil end
  local kind, ends, number, permits, about = string.match(entry, "^(%a) (%d+) (%d+) (%d+) (.*)$")
  return kind, tonumber(ends), number, permits, about
end

-- Does the same for any token. R46 (evicted data): a holder that is missing in the order has lost its lease, and others
-- may have its permits. So the script must also check the other holders.
function findToken(lock, token)
  local kind, ends, number, permits, about = readToken(lock, token)
  if kind == "h" and token ~= lock.holder and not call("ZSCORE", lock.order, token) then
    lock.sweepAt = "1"
    return nil
  end
  return kind, ends, number, permits, about
end

-- Parses the rest of an entry: limit, subscribed, inbox, metadata, delay.
function parseEntryTail(about)
  local limit, subscribed, delay, inbox, metadata = string.match(about, "^(%d+) (%d)%+?(%d*) (%S+) (.*)$")
  return limit, subscribed, inbox, metadata, tonumber(delay) or 0
end

-- The end of an entry, after its limit: `subscribed inbox metadata`, with a leading space.
function formatOwner(subscribed, delayMillis, inbox, metadata)
  return (subscribed and " 1" or " 0") .. (delayMillis > 0 and "+" .. digitsOf(delayMillis) or "")
    .. " " .. inbox .. " " .. metadata
end

-- R48 (lock delay): the end of a holder's lease. From then until the end of its entry, the key only stays unavailable.
function leaseEnd(ends, about)
  local _, _, _, _, delay = parseEntryTail(about)
  return ends - delay
end

-- The value of the field `#`.
function describeLock(lock)
  return "2 " .. lock.sweepAt .. " " .. lock.others .. " " .. lock.limit .. " " .. lock.till .. " " .. lock.last
    .. " " .. lock.place .. " " .. lock.holder
end

-- Writes the description of the lock, and one field with it.
function writeLock(lock, field, value)
  if field == lock.known then lock.known = nil end
  local state = describeLock(lock)
  if field then call("HSET", lock.record, "#", state, field, value) else call("HSET", lock.record, "#", state) end
end

-- The entry of a token, without its kind.
function formatEntry(ends, number, permits, about)
  return digitsOf(ends) .. " " .. number .. " " .. permits .. " " .. about
end

-- Writes the entry of a token, and the description of the lock with it.
function writeToken(lock, token, kind, ends, number, permits, about)
  extendLockExpiry(lock, ends)
  local entry = formatEntry(ends, number, permits, about)
  if token == lock.holder then
    lock.held, lock.ends, lock.fence, lock.about = tonumber(permits), ends, number, about
    writeLock(lock, "#1", entry)
  else
    writeLock(lock, token, kind .. " " .. entry)
  end
end

-- Puts a token into the order. `lookAt` is when its entry can expire. `hasOrder` says that the order is not empty.
function placeToken(lock, token, score, lookAt, hasOrder)
  extendLockExpiry(lock, lookAt)
  lock.first = nil
  -- A new token may be the first one, and has then created the key.
  if call("ZADD", lock.order, score, token) == 1 and not hasOrder then
    local done = redis.pcall("PEXPIREAT", lock.order, lock.till)
    if type(done) == "table" then
      -- R21 (everything expires): without an expiry the key could stay forever.
      call("ZREM", lock.order, token)
      error(done, 0)
    end
  end
  if lock.sweepAt == "0" or lookAt < tonumber(lock.sweepAt) then lock.sweepAt = text(lookAt) end
end

-- Grants permits to a token until `ends`. Its fence is then `lock.last`. Fences come from the clock, so they also grow
-- after Redis has lost its data, where a counter would start again at 1. R24 (majorities): `fence` is the one of
-- another server.
function grantLock(lock, token, ends, permits, about, fence)
  -- R65 (the high-water mark): a new record continues after all that have expired.
  local last = lock.last == "0" and readHighWater() or lock.last
  lock.last = text(math.max(last + 1, fence or nowMicros))
  extendLockExpiry(lock, ends, true)
  if lock.held == 0 then
    lock.holder = token
  else
    placeToken(lock, token, LEASES + ends, ends)
    lock.others = lock.others + permits
  end
  writeToken(lock, token, "h", ends, lock.last, permits, about)
end

-- Removes a token.
function forgetToken(lock, token, kind, permits)
  if token == lock.known then lock.known = nil end
  if lock.first and token == lock.first[1] then lock.first = nil end
  if token == lock.holder then
    -- R8 (failure isolation): the first write is a delete, so a full Redis accepts the writes that follow.
    call("HDEL", lock.record, "#1", token)
    lock.holder, lock.held = "", 0
    return
  elseif kind == "h" then
    lock.others = lock.others - permits
    -- R8 (failure isolation): a full Redis accepts the write after a delete, even one that deletes nothing.
    if not pcall(writeLock, lock, token, "") then
      call("HDEL", lock.record, "")
      writeLock(lock, token, "")
    end
  end
  call("HDEL", lock.record, token)
  -- R46 (evicted data): the entry of the token was evicted, so the script must also check the other holders.
  if call("ZREM", lock.order, token) == 1 and not kind then lock.sweepAt = "1" end
end
