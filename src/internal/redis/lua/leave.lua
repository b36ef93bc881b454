--- The token was a holder (R45).
---@class Holder

---@class Waiter

---@class Unknown

--- A token that leaves. `time` has four meanings. Above 1 it is the end of its tombstone, by the server's clock. Below
--- 0 it is the length of a reservation, in milliseconds, negated. It is 1 if the lease was lost, so that its delay
--- begins (R48). Otherwise it is 0.
---@class LeavingToken
---@field lock integer
---@field token string
---@field time integer

function leaveLock(lock, token, time)
  if lock.isVersion1 then return { "Unknown" } end
  local kind, ends, number, permits, about = findToken(lock, token)
  -- R8: this reads the order before the first write. Later, a key of another type would stop the script halfway.
  lock.isQueued = lock.sweepAt ~= "0" and isQueued(lock)
  local isInForce = kind and ends > now
  if kind == "h" and isInForce then
    local limit, _, _, metadata, delay = parseAbout(about)
    -- R48: a lease that was not released in time has its delay, and a later leave does not change that.
    if ends - delay <= now then return { "Unknown" } end
    if time < 0 or time == 1 and delay > 0 then
      -- A late copy of an earlier leave does not move the end to a later time.
      ends = time < 0 and math.min(ends - delay, now - time) or math.min(ends, now + delay)
      if time < 0 then about = limit .. " 0 - " .. metadata end
      if token ~= lock.holder then placeToken(lock, token, LEASES + ends, ends) end
      writeToken(lock, token, kind, ends, number, permits, about)
      return { "Holder" }
    end
  end
  if kind ~= "x" or not isInForce then
    forgetToken(lock, token, kind, permits)
    if time > now then
      placeToken(lock, token, ASIDE + time, time)
      writeToken(lock, token, "x", time, 0, 0, "0 0 - ")
    end
  end
  return { isInForce and (kind == "h" and "Holder" or kind == "w" and "Waiter") or "Unknown" }
end

-- Whether the items release one token from each of the locks.
function isOneRelease(items)
  for i, item in ipairs(items) do
    if item.time ~= 0 or item.lock ~= i - 1 or item.token ~= items[1].token then return false end
  end
  return true
end

--- Releases holders and cancels waiters: removes each token, then grants the permits that this frees. A tombstone
--- prevents a late copy of an acquire from creating the token again (R15). A reservation keeps others out, although no
--- process works under it.
---@param locks LockKeys[]
---@param inbox string of the process that sends this
---@param items LeavingToken[]
---@return (Holder | Waiter | Unknown | Failed | Unsettled | Told)[]
return function(locks, inbox, items)
  local found
  if #items == 1 and items[1].time == 0 then
    local record, token = locks[1].record, items[1].token
    found = redis.pcall("HMGET", record, "#", "#1", token)
    if leaveAlone(record, token, found) then return { { "Holder" } } end
    local replies = handOff(locks[1], inbox, token, found)
    if replies then return replies end
  elseif #items > 1 and isOneRelease(items) then
    -- In a call of run.lua, the keys of other requests can come first.
    local _, replies = leaveSeveral(locks.firstKey or 1, #locks, items[1].token)
    if replies then return replies end
  end
  local opened, replies, isSettled = openAll(locks, items, found), {}, true
  for i, item in ipairs(items) do
    replies[i] = stepOn(opened, item, leaveLock, item.token, item.time)
    -- R7: if this is a copy that finds nothing, the process may never read the reply.
    if replies[i][1] == "Holder" or replies[i][1] == "Waiter" then leaver = inbox end
    local lock = opened[item.lock + 1]
    if lock.record then isSettled = isSettled and not lock.isQueued and not isOver(lock) end
  end
  if not isSettled then
    for _, note in ipairs(settleAll(opened, items, replies, {})) do replies[#replies + 1] = note end
  end
  return replies
end
