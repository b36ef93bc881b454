---@class LockClaim
---@field keys LockKeys
---@field permits digits
---@field limit digits

---@class Granted
---@field remainingMillis integer
---@field fences integer[]

--- A lock that is not available, and its lease that ends first, as in `Waiting`.
---@class Blocker
---@field claim integer its place in the request, from 0
---@field endsMillis integer
---@field fence integer
---@field metadata string

---@class Refused
---@field blockers Blocker[]

--- Others hold the lock with another limit (R12, semaphore limits). Only the acquire that changes the limit reports
--- this.
---@class FormerLimit
---@field claim integer its place in the request, from 0
---@field limit integer

--- An answer with notes. `unsettled` has the claims whose locks must be settled again, because the script has reached
--- its step limit (R22, short scripts).
---@class Noted
---@field unsettled integer[]
---@field formerLimits FormerLimit[]
---@field answer Granted | Waiting | Refused | Gone

-- Handles a copy of an acquire: renews what the first one has acquired. If the token still holds all locks, the answer
-- says so. Otherwise it is the answer for the first lock that the token does not hold.
function acquireAgain(locks, token, ttlMillis, livenessMillis, subscribed, unsettled)
  local answer = { "Granted", math.huge, {} }
  for i, lock in ipairs(locks) do
    renewToken(lock, token, ttlMillis, livenessMillis, subscribed)
    settleLock(lock, { [token] = true })
    publishEvents()
    if lock.isUnsettled then unsettled[#unsettled + 1] = i - 1 end
    local one = answer[1] == "Granted" and answerToken(lock, token)
    if one and one[1] == "Held" then
      answer[2], answer[3][i] = math.min(answer[2], one[2]), one[3]
    elseif one then
      answer = one
    end
  end
  return answer
end

-- Tries the shortcut `grantFree`, which needs the same terms for all claims, and has the same results.
function grantFreeClaims(claims, token, ends, owner, fence)
  local permits, limit, keys = claims[1].permits, claims[1].limit, {}
  if permits - limit > 0 then return false end
  for i, claim in ipairs(claims) do
    if claim.permits ~= permits or claim.limit ~= limit then return false end
    keys[2 * i - 1], keys[2 * i] = claim.keys.record, claim.keys.order
  end
  return grantFree(keys, 1, #keys, token, ends, limit, formatEntry(ends, fence, permits, limit .. owner), fence)
end

-- R12 (semaphore limits): the latest acquire sets the limit. The reply reports a former limit that holders still use.
function setLimit(lock, claim, limit, formers)
  if lock.limit == limit then return end
  if lock.sweepAt ~= "0" and tonumber(lock.sweepAt) <= now then sweepOrder(lock) end
  if lock.others + lock.held > 0 then formers[#formers + 1] = { "FormerLimit", claim, lock.limit } end
  lock.limit, lock.isChanged = limit, lock.till ~= "0"
end

--- Grants all claims or none. With `wait`, which needs a single claim, it queues a token that cannot be granted. A
--- known token is answered like a renewal, so a copy of the command grants nothing. From `notAfter` on it refuses
--- (R3, late requests).
---@param claims LockClaim[]
---@param token string
---@param notAfter integer
---@param ttlMillis integer
---@param livenessMillis integer
---@param wait boolean
---@param subscribed boolean whether messages reach the inbox now
---@param inbox string
---@param metadata string
---@param fence digits from another server (R24, majorities), or 0
---@param isProven boolean whether a majority has granted the lease, with that fence
---@param delayMillis integer how long the lock stays unavailable if the lease is lost (R48, lock delay)
---@return Granted | Waiting | Refused | Gone | Late | Noted
---@pins
return function(claims, token, notAfter, ttlMillis, livenessMillis, wait, subscribed, inbox, metadata, fence,
    isProven, delayMillis)
  if now >= notAfter then return "Late" end
  local owner = formatOwner(subscribed, delayMillis, inbox, metadata)
  local ends, found = now + ttlMillis + delayMillis, nil
  -- R24 (majorities): before it restarted, this server may have agreed to a higher fence, and lost it.
  if fence ~= "0" and graceUntil() > fence / 1000 and not isProven then fence = "0" end
  if not isProven and graceUntil() <= now then
    local freeFence, isGranted = fence == "0" and microDigits or fence
    isGranted, found = grantFreeClaims(claims, token, ends, owner, freeFence)
    if isGranted then
      local fences = {}
      for i = 1, #claims do fences[i] = freeFence end
      return "Granted", ttlMillis, fences
    end
    local queued = wait and found and queueBehind(claims[1], token, livenessMillis, owner, found)
    if queued then return unpack(queued) end
  end

  local locks, formers, unsettled, isKnown, hasNewLimit, isSettled = {}, {}, {}, false, false, true
  for i, claim in ipairs(claims) do
    local lock = openLock(claim.keys, token, i == 1 and found)
    locks[i] = lock
    isKnown = isKnown or lock.entry or lock.holder == token
    hasNewLimit = hasNewLimit or lock.limit ~= claim.limit
  end

  if isKnown then
    local answer = acquireAgain(locks, token, ttlMillis, livenessMillis, subscribed, unsettled)
    if #unsettled > 0 then return "Noted", unsettled, formers, answer end
    return unpack(answer)
  end

  if hasNewLimit then
    for i, lock in ipairs(locks) do setLimit(lock, i - 1, claims[i].limit, formers) end
  end
  for _, lock in ipairs(locks) do
    lock.free = grantablePermits(lock)
    isSettled = isSettled and not hasExpired(lock) and (lock.sweepAt == "0" or lock.free <= 0 or not isQueued(lock))
  end
  if not isSettled then
    for i, lock in ipairs(locks) do
      lock.free = settleLock(lock)
      if lock.isUnsettled then unsettled[#unsettled + 1] = i - 1 end
      -- The next lock can stop the script.
      publishEvents()
    end
  end
  if isProven then
    -- A majority has the lease, so no waiter can get it, and the grace after a restart does not apply (R42, restart
    -- grace).
    for _, lock in ipairs(locks) do lock.free = unusedPermits(lock) end
  end
  local fits = true
  local answer
  for i, lock in ipairs(locks) do fits = fits and lock.free >= tonumber(claims[i].permits) end

  if fits then
    local fences = {}
    for i, lock in ipairs(locks) do
      grantLock(lock, token, ends, claims[i].permits, claims[i].limit .. owner, fence ~= "0" and tonumber(fence))
      fences[i] = lock.last
    end
    answer = { "Granted", ttlMillis, fences }
  elseif wait and locks[1].isVersion1 then
    -- A lock of version 1 has no record to queue in. So the caller gets no place, and polls again within a second.
    answer = { "Waiting", math.min(livenessMillis, 3000), locks[1].last, 0, firstEnd(locks[1], claims[1].permits) }
  elseif wait then
    local lock, claim, aliveUntil = locks[1], claims[1], now + livenessMillis
    lock.place = text(lock.place + 1)
    local rank = countBefore(lock, lock.place)
    placeToken(lock, token, lock.place, aliveUntil, rank > 0)
    writeToken(lock, token, "w", aliveUntil, lock.place, claim.permits, claim.limit .. owner)
    answer = { "Waiting", livenessMillis, lock.last, rank, firstEnd(lock, claim.permits) }
  else
    local blockers = {}
    for i, lock in ipairs(locks) do
      local permits = tonumber(claims[i].permits)
      if lock.free < permits then blockers[#blockers + 1] = { "Blocker", i - 1, firstEnd(lock, permits) } end
      if lock.isChanged then writeLock(lock) end
    end
    answer = { "Refused", blockers }
  end
  if #unsettled + #formers > 0 then return "Noted", unsettled, formers, answer end
  return unpack(answer)
end
