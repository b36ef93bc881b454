--- The token was a holder (R45, loss found on release).
---@class Holder

---@class Waiter

---@class Absent

--- A token that leaves. At most one of the last three fields is set.
---@class LeavingToken
---@field lock integer
---@field token string
---@field tombstoneUntil integer the end of its tombstone, by the server's clock; or 0
---@field reserveMillis integer how long the lock stays reserved; or 0
---@field wasLost boolean whether the lease was lost, so that its delay begins (R48, lock delay)

function leaveLock(lock, item)
  local token, tombstoneUntil, isReserving = item.token, item.tombstoneUntil, item.reserveMillis > 0
  if lock.isVersion1 then return { "Absent" } end
  local kind, ends, number, permits, about = findToken(lock, token)
  -- R8 (failure isolation): this reads the order before the first write. Later, a key of another type would stop the
  -- script halfway.
  lock.isQueued = lock.sweepAt ~= "0" and isQueued(lock)
  local isInForce = kind and ends > now
  if kind == "h" and isInForce then
    local limit, _, _, metadata, delay = parseEntryTail(about)
    -- R48 (lock delay): a lease that was not released in time has its delay, and a later leave does not change that.
    if ends - delay <= now then return { "Absent" } end
    if isReserving or item.wasLost and delay > 0 then
      -- A late copy of an earlier leave does not move the end to a later time.
      ends = isReserving and math.min(ends - delay, now + item.reserveMillis) or math.min(ends, now + delay)
      if isReserving then about = limit .. " 0 - " .. metadata end
      if token ~= lock.holder then placeToken(lock, token, LEASES + ends, ends) end
      writeToken(lock, token, kind, ends, number, permits, about)
      return { "Holder" }
    end
  end
  if kind ~= "x" or not isInForce then
    local isLast = isInForce and token == lock.holder and lock.sweepAt == "0" and tonumber(lock.others) == 0
    forgetToken(lock, token, kind, permits)
    if tombstoneUntil > now then
      placeToken(lock, token, ASIDE + tombstoneUntil, tombstoneUntil)
      writeToken(lock, token, "x", tombstoneUntil, 0, 0, "0 0 - ")
    elseif isLast and not isHotKey(lock.till, ends, number) then
      compactRecord(lock.record, describeLock(lock), lock.till)
    end
  end
  return { isInForce and (kind == "h" and "Holder" or kind == "w" and "Waiter") or "Absent" }
end

-- Whether a token leaves nothing behind: no tombstone, no reservation, and no delay.
function isPlainRelease(tombstoneUntil, reserveMillis, wasLost)
  return tombstoneUntil == 0 and reserveMillis == 0 and not wasLost
end

-- Whether the items release one token from each of the locks.
function isOneRelease(items)
  for i, item in ipairs(items) do
    if not isPlainRelease(item.tombstoneUntil, item.reserveMillis, item.wasLost) then return false end
    if item.lock ~= i - 1 or item.token ~= items[1].token then return false end
  end
  return #items > 0
end

--- Releases holders and cancels waiters: removes each token, then grants the permits that this frees. A tombstone
--- prevents a late copy of an acquire from creating the token again (R15, tombstones). A reservation keeps others out,
--- although no process works under it.
---@param locks LockKeys[]
---@param inbox string of the process that sends this
---@param items LeavingToken[]
---@return (Holder | Waiter | Absent | Failed | Unsettled | Told)[]
---@pins
return function(locks, inbox, items)
  if isOneRelease(items) then
    local keys = {}
    for i, lock in ipairs(locks) do keys[2 * i - 1], keys[2 * i] = lock.record, lock.order end
    local isReleased, found, errors = releaseSole(keys, 1, #keys, items[1].token)
    if isReleased then return releasedReplies(1, #keys, errors) end
    local replies = #locks == 1 and handOff(locks[1], inbox, items[1].token, found)
    if replies then return replies end
  end
  local opened, replies, isSettled = openAll(locks, items), {}, true
  for i, item in ipairs(items) do
    replies[i] = stepOn(opened, item, leaveLock, item)
    -- R7 (unreachable waiters): if this is a copy that finds nothing, the process may never read the reply.
    if replies[i][1] == "Holder" or replies[i][1] == "Waiter" then callerInbox = inbox end
    local lock = opened[item.lock + 1]
    if lock.record then isSettled = isSettled and not lock.isQueued and not hasExpired(lock) end
  end
  if not isSettled then
    for _, note in ipairs(settleAll(opened, items, replies)) do replies[#replies + 1] = note end
  end
  for i, item in ipairs(items) do
    local lock = opened[item.lock + 1]
    if lock.record and replies[i][1] ~= "Failed" then pcall(shortenLockExpiry, lock) end
  end
  return replies
end
