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

--- Others hold the lock with another limit (R12). Only the acquire that changes the limit reports this.
---@class FormerLimit
---@field claim integer its place in the request, from 0
---@field limit integer

--- An answer with notes. `unsettled` has the claims whose locks must be settled again, because the script has reached
--- its step limit (R22).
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

-- A shortcut for locks that are all free. Each gets the fence `least`, or the one after its last if that is higher.
-- Returns the fences; or nothing, and the replies that it has read.
function holdAlone(claims, token, ends, about, least)
  local found, states, fences, endDigits = {}, {}, {}, text(ends)
  for i = 1, #claims do
    local claim = claims[i]
    local keys, limit = claim.keys, claim.limit
    local read = redis.pcall("HMGET", keys.record, "#", "#1", token)
    found[i] = read
    if claim.permits ~= limit and claim.permits - limit > 0 then return nil, found end
    if #claims == 1 and not read[1] then
      local entry = endDigits .. " " .. least .. " " .. claim.permits .. " " .. limit .. about
      return holdNew(keys.record, keys.order, token, ends, limit, entry, least) and { least } or nil, found
    end
    local last, before, after = readFree(read, limit, ends)
    if not last then return nil, found end
    fences[i] = last < least + 0 and least or text(last + 1)
    states[i] = before .. fences[i] .. after .. token
  end
  for i = 1, #claims do
    local claim, record = claims[i], claims[i].keys.record
    local entry = endDigits .. " " .. fences[i] .. " " .. claim.permits .. " " .. claim.limit .. about
    call("HSET", record, "#", states[i], "#1", entry)
  end
  return fences
end

-- R12: the latest acquire sets the limit. The reply reports a former limit that holders still use.
function setLimit(lock, claim, limit, formers)
  if lock.limit == limit then return end
  if lock.sweepAt ~= "0" and tonumber(lock.sweepAt) <= now then sweepOrder(lock) end
  if lock.others + lock.held > 0 then formers[#formers + 1] = { "FormerLimit", claim, lock.limit } end
  lock.limit, lock.isChanged = limit, lock.till ~= "0"
end

--- Grants all claims or none. With `wait`, which needs a single claim, it queues a token that cannot be granted. A
--- known token is answered like a renewal, so a copy of the command changes nothing. From `notAfter` on it refuses
--- (R3).
---@param claims LockClaim[]
---@param token string
---@param notAfter integer
---@param ttlMillis integer
---@param livenessMillis integer
---@param wait boolean
---@param subscribed string 1 or 0, and the delay, as the record has them
---@param inbox string
---@param metadata string
---@param fence digits that another server has given the token (R24), or 0. Below 0: a majority of servers has it
---@return Granted | Waiting | Refused | Gone | Late | Noted
return function(claims, token, notAfter, ttlMillis, livenessMillis, wait, subscribed, inbox, metadata, fence)
  if now >= notAfter then return "Late" end
  local about = " " .. subscribed .. " " .. inbox .. " " .. metadata
  local ends, found = now + ttlMillis, {}
  if #subscribed > 1 then ends = ends + string.sub(subscribed, 3) end
  -- R24: before it restarted, this server may have agreed to a higher fence, and lost it.
  if fence ~= "0" and shutUntil > fence / 1000 and string.sub(fence, 1, 1) ~= "-" then fence = "0" end
  if fence + 0 >= 0 and shutUntil <= now then
    local fences
    fences, found = holdAlone(claims, token, ends, about, fence == "0" and microDigits or fence)
    if fences then return "Granted", ttlMillis, fences end
    local queued = wait and queueBehind(claims[1], token, livenessMillis, about, found[1])
    if queued then return unpack(queued) end
  end

  local locks, formers, unsettled, isKnown, hasNewLimit, isSettled = {}, {}, {}, false, false, true
  for i, claim in ipairs(claims) do
    local lock = openLock(claim.keys, token, found[i])
    locks[i] = lock
    isKnown = isKnown or lock.entry or lock.holder == token
    hasNewLimit = hasNewLimit or lock.limit ~= claim.limit
  end

  if isKnown then
    local isSubscribed = string.sub(subscribed, 1, 1) == "1"
    local answer = acquireAgain(locks, token, ttlMillis, livenessMillis, isSubscribed, unsettled)
    publishTold()
    if #unsettled > 0 then return "Noted", unsettled, formers, answer end
    return unpack(answer)
  end

  if hasNewLimit then
    for i, lock in ipairs(locks) do setLimit(lock, i - 1, claims[i].limit, formers) end
  end
  for _, lock in ipairs(locks) do
    lock.free = freePermits(lock)
    isSettled = isSettled and not isOver(lock) and (lock.sweepAt == "0" or lock.free <= 0 or not isQueued(lock))
  end
  if not isSettled then
    for i, lock in ipairs(locks) do
      lock.free = settleLock(lock, {})
      if lock.isUnsettled then unsettled[#unsettled + 1] = i - 1 end
    end
    publishTold()
  end
  if string.sub(fence, 1, 1) == "-" then
    -- A majority has the lease, so no waiter can get it, and the grace after a restart does not apply (R42).
    for _, lock in ipairs(locks) do lock.free = lock.limit - lock.others - lock.held end
  end
  local fits, answer = true
  for i, lock in ipairs(locks) do fits = fits and lock.free >= tonumber(claims[i].permits) end

  if fits then
    local fences = {}
    for i, lock in ipairs(locks) do
      holdLock(lock, token, ends, claims[i].permits, claims[i].limit .. about, fence ~= "0" and math.abs(fence))
      fences[i] = lock.last
    end
    answer = { "Granted", ttlMillis, fences }
  elseif wait and locks[1].isVersion1 then
    -- Processes of version 1 cannot notify this one. So it gets no place in the queue, and asks again within a second.
    answer = { "Waiting", math.min(livenessMillis, 3000), locks[1].last, 0, firstEnd(locks[1]) }
  elseif wait then
    local lock, claim, dies = locks[1], claims[1], now + livenessMillis
    lock.place = text(lock.place + 1)
    local rank = countBefore(lock, lock.place)
    placeToken(lock, token, lock.place, dies, rank > 0)
    writeToken(lock, token, "w", dies, lock.place, claim.permits, claim.limit .. about)
    answer = { "Waiting", livenessMillis, lock.last, rank, firstEnd(lock) }
  else
    local blockers = {}
    for i, lock in ipairs(locks) do
      if lock.free < tonumber(claims[i].permits) then blockers[#blockers + 1] = { "Blocker", i - 1, firstEnd(lock) } end
      if lock.isChanged then writeLock(lock) end
    end
    answer = { "Refused", blockers }
  end
  if #unsettled + #formers > 0 then return "Noted", unsettled, formers, answer end
  return unpack(answer)
end
