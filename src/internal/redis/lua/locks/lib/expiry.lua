--- R21 (everything expires): how long the keys of a lock stay. `till` in the record is never later than the expiry of
--- either key, because the scripts of all releases trust it.

-- A record outlives its entries and its last fence by at least MARGIN. It gets HEADROOM, so that not every renewal must
-- change its expiry.
MARGIN = 10000
HEADROOM = 30000
-- Without the high-water mark, it outlives its entries by a day, so that fences grow, and gets an hour more.
DAY = 86400000
HOUR = 3600000

-- The expiry of a record with this last fence, whose latest entry ends then. Raises the mark to that fence.
function expiryFor(ends, last)
  return raiseHighWater(last) and (numberOf(last) > ends * 1000 and math.ceil(last / 1000) or ends) + HEADROOM
    or ends + DAY + HOUR
end

-- Whether a record that expires at `till` may get an entry that ends then.
function lastsFor(till, ends) return till - ends >= (mayRaiseHighWater and MARGIN or DAY) end

-- The same for a grant with this fence. Raises the mark, unless the record itself remembers the fence for a day.
function prepareGrant(till, ends, fence)
  return till - ends >= DAY
    or till - ends >= MARGIN and till - numberOf(fence) / 1000 >= MARGIN and raiseHighWater(fence)
end

function expireLock(keys, till)
  call("PEXPIREAT", keys.record, till)
  call("PEXPIREAT", keys.order, till)
end

-- A key that moves to another server keeps its remaining time, so it expires before `till` if that server's clock is
-- behind. The lock must have an entry that has not ended, because a `till` in the past would delete its keys.
function restoreLockExpiry(lock)
  if lock.isExpiryRestored then return end
  call("PEXPIREAT", lock.record, lock.till)
  -- R8 (failure isolation): another program's value in place of the order must not get an expiry.
  if redis.pcall("ZRANGE", lock.order, "0", "0")[1] then call("PEXPIREAT", lock.order, lock.till) end
  lock.isExpiryRestored = true
end

-- R44 (expiries first): makes the lock outlive a deadline, before that deadline is written. `isGrant` says that
-- `lock.last` is new.
function extendLockExpiry(lock, ends, isGrant)
  if isGrant then
    if prepareGrant(lock.till, ends, lock.last) then return end
  elseif lastsFor(lock.till, ends) then
    return
  end
  if lock.isVersion1 then
    call("DEL", lock.record)
    lock.isVersion1 = false
  end
  -- R46 (evicted data): the order of an evicted record can have leases that end later.
  if lock.till == "0" and lock.sweepAt ~= "0" then ends = ends + DAY end
  -- An expiry needs an existing key. A full Redis refuses this write, before anything has changed (R8, failure
  -- isolation).
  writeLock(lock)
  lock.till = text(expiryFor(ends, lock.last))
  expireLock(lock, lock.till)
end

-- Whether a record expires more than a minute later than a released one needs to, now that the mark keeps its fence.
function mayExpireSooner(till) return mayRaiseHighWater and till - now > 60000 + HEADROOM end

-- When the last entry ends in the part of the order that begins at this score, or a time in the past if it has none.
function lastEndIn(lock, part)
  local rank = call("ZCOUNT", lock.order, "0", part + SCORE_RANGE) - 1
  return rank < 0 and 0 or call("ZRANGE", lock.order, rank, rank, "WITHSCORES")[2] - part
end

-- Lets a lock without waiters expire soon after its last entry. Call it with pcall, because it only saves memory.
function shortenLockExpiry(lock)
  if not mayExpireSooner(lock.till) or isQueued(lock) then return end
  local ends = lock.held > 0 and lock.ends or now
  if firstInOrder(lock) then ends = math.max(ends, lastEndIn(lock, LEASES), lastEndIn(lock, ASIDE)) end
  local till = text(expiryFor(ends, lock.last))
  if till - lock.till >= 0 then return end
  lock.till = till
  writeLock(lock)
  expireLock(lock, till)
end

-- Whether a lock will probably be used again soon: an earlier lease has set its expiry, and this one took less than a
-- second.
function isHotKey(till, ends, fence)
  return till - ends ~= HEADROOM and till - ends ~= DAY + HOUR and nowMicros - fence < 1000000
end

-- Rewrites the record of a lock that has no token left. A new hash takes less than half the memory of one that had
-- longer fields.
function compactRecord(record, state, till)
  call("DEL", record)
  call("HSET", record, "#", state)
  -- The record must not stay forever, even if Redis refuses the expiry.
  if redis.pcall("PEXPIREAT", record, till) ~= 1 then call("DEL", record) end
end
