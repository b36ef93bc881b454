---@class SeenHolder
---@field fence integer
---@field permits integer
---@field limit integer
---@field remainingMillis integer
---@field delayMillis integer how long the key stays unavailable after that (R48, lock delay)
---@field isReserved integer 1 if this is only a reservation
---@field metadata string

--- The first five fields describe the whole lock, and the others one part of it.
---@class Seen
---@field limit integer
---@field lastFence integer
---@field used integer -1 if one call cannot tell
---@field leases integer the holders in the order
---@field queued integer the waiters in the queue, dead or alive
---@field checked integer how many of those this part has read
---@field waiting integer the waiters that it has found alive
---@field holders SeenHolder[]
---@field next string where the next part begins; empty after the last one

-- Calls `visit` with the fields of each token's entry, if it holds or waits.
function visitEntries(lock, tokens, visit)
  for _, entry in ipairs(#tokens > 0 and call("HMGET", lock.record, unpack(tokens)) or {}) do
    -- R46 (evicted data): the entry may have been evicted.
    local kind, ends, number, permits, about = string.match(entry or "", "^([hw]) (%d+) (%d+) (%d+) (.*)$")
    if kind then visit(kind, ends, number, permits, about) end
  end
end

-- Returns the permits in use, or -1 if it would have to read more than `count` entries. The total in the record
-- includes expired leases until a script that writes removes them.
function usedPermits(lock, leases, count)
  local function permitsBetween(min, max)
    local sum = 0
    visitEntries(lock, call("ZRANGEBYSCORE", lock.order, text(min), text(max)), function(kind, _, _, permits)
      if kind == "h" then sum = sum + permits end
    end)
    return sum
  end
  if leases == 0 then return lock.held end
  if leases <= count then return lock.held + permitsBetween(LEASES + now + 1, ASIDE) end
  -- R46 (evicted data): the total of a record that was LOST is not a count.
  if tonumber(lock.others) >= 1000000000000 then return -1 end
  if call("ZCOUNT", lock.order, text(LEASES), text(LEASES + now)) > count then return -1 end
  return lock.held + lock.others - permitsBetween(LEASES, LEASES + now)
end

-- Returns up to `count` tokens: the last `unread` of those with `score`, and then those with scores up to `max`. If
-- there may be more, it also returns `score unread` for the next part. Many leases can end in the same millisecond.
-- Counting these from the end skips none of them when others leave.
function tokensAfter(lock, score, unread, max, count)
  local skipped = math.max(0, call("ZCOUNT", lock.order, score, score) - unread)
  local part = call("ZRANGEBYSCORE", lock.order, score, max, "WITHSCORES", "LIMIT", text(skipped), text(count))
  local last, tokens = part[#part], {}
  local read = last == score and skipped or 0
  for at = 1, #part, 2 do
    tokens[#tokens + 1] = part[at]
    if part[at + 1] == last then read = read + 1 end
  end
  if #tokens < count then return tokens end
  return tokens, last .. " " .. text(call("ZCOUNT", lock.order, last, last) - read)
end

--- Reads the holders and then the waiters, one part after the other. It ignores waiters that came after the first part.
--- Tokens are secrets, so the reply has none (R19, secret tokens).
---@param keys LockKeys
---@param from string empty, or `next` of the previous part
---@param count integer the most entries in this part
---@param isBrief boolean skips the holders once `used` is known, and the rest of the queue once a waiter is alive
---@return Seen
---@label look
return function(keys, from, count, isBrief)
  local lock, holders, waiting = openLock(keys, "", nil, true), {}, 0
  local function seeHolder(ends, number, permits, about)
    local limit, _, inbox, metadata, delay = parseEntryTail(about)
    local remaining = math.max(0, ends - delay - now)
    local delayLeft = ends - now - remaining
    local isReserved = inbox == "-" and 1 or 0
    holders[#holders + 1] =
      { "SeenHolder", number, tonumber(permits), limit, remaining, delayLeft, isReserved, metadata }
  end
  local function see(kind, ends, number, permits, about)
    if tonumber(ends) <= now then return end
    if kind == "h" then seeHolder(ends, number, permits, about) else waiting = waiting + 1 end
  end
  if lock.isVersion1 then
    for _, holder in ipairs(version1Holders(keys, text(count))) do
      seeHolder(string.match(holder, "^(%d+) (%d+) (%d+) (.*)$"))
    end
    local queued = call("ZCARD", version1Key(keys, "queue"))
    return "Seen", lock.limit, lock.last, -1, 0, queued, queued, queued, holders, ""
  end

  local lastPlace, score, unread = string.match(from, "^(%d+) (%d+) (%d+)$")
  if not score then
    lastPlace, score, unread = lock.place, text(LEASES + now), 0
    if lock.held > 0 then seeHolder(lock.ends, lock.fence, lock.held, lock.about) end
  end
  local leases = call("ZCOUNT", lock.order, text(LEASES + now + 1), text(ASIDE))
  local queued = call("ZCOUNT", lock.order, "0", lastPlace)
  local used = usedPermits(lock, leases, count)
  local ofHolders, ofWaiters, next = {}, {}, nil
  if tonumber(score) >= LEASES then
    if leases > 0 and (used < 0 or not isBrief) then
      ofHolders, next = tokensAfter(lock, score, unread, text(ASIDE), count)
      visitEntries(lock, ofHolders, see)
    end
    score, unread = "0", 0
  end
  if queued > 0 and not next then
    ofWaiters, next = tokensAfter(lock, score, unread, lastPlace, count - #ofHolders)
    visitEntries(lock, ofWaiters, see)
    if isBrief and waiting > 0 then next = nil end
  end
  next = next and lastPlace .. " " .. next or ""
  return "Seen", lock.limit, lock.last, text(used), leases, queued, #ofWaiters, waiting, holders, next
end
