---@class Revoked
---@field holders integer the number of holders in the range
---@field isUnsettled integer 1 if the lock must be settled again (R22, short scripts)
---@field next string where the search for a single fence continues; empty if it is over

-- How many holders one call searches for a fence, because Redis serves no other client meanwhile (R22, short scripts).
MAX_SEARCHED = 256

-- Returns all holders, ordered by the end of their entries.
function allHolders(lock)
  local tokens = call("ZRANGEBYSCORE", lock.order, LEASES + now + 1, ASIDE)
  if lock.held > 0 then
    table.insert(tokens, call("ZCOUNT", lock.order, LEASES + now + 1, "(" .. text(LEASES + lock.ends)) + 1, lock.holder)
  end
  return tokens
end

-- Searches a part of the holders for a fence, because the record has no index of fences. Returns the tokens that may
-- have it, and the score after which the search continues. A part includes all holders with its last score, and a
-- renewal only raises a score, so the search misses no holder that keeps its lease.
function searchHolders(lock, fence, after)
  if lock.held > 0 and lock.fence == fence then return { lock.holder }, "" end
  local from, found, field = "(" .. (after == "" and text(LEASES + now) or after), {}, " " .. fence .. " "
  local last = call("ZRANGEBYSCORE", lock.order, from, ASIDE, "WITHSCORES", "LIMIT", MAX_SEARCHED - 1, 1)[2]
  local tokens = call("ZRANGEBYSCORE", lock.order, from, last or ASIDE)
  for first = 1, #tokens, MAX_SEARCHED do
    local entries = call("HMGET", lock.record, unpack(tokens, first, math.min(#tokens, first + MAX_SEARCHED - 1)))
    for at = 1, #entries do
      -- R46 (evicted data): the entry may have been evicted.
      if entries[at] and string.find(entries[at], field, 1, true) then found[#found + 1] = tokens[first + at - 1] end
    end
  end
  return found, last or ""
end

--- Revokes the leases whose fences are in the given range, and notifies their holders; or only requests their release.
--- It never affects a later grant, so a copy of the command is harmless (R17, forced releases).
---@param keys LockKeys
---@param fence integer
---@param asks boolean
---@param from integer the lowest fence
---@param after string empty, or `next` of the previous call
---@return Revoked
---@pins
return function(keys, fence, asks, from, after)
  local lock, revoked = openLock(keys, ""), 0
  if lock.isVersion1 and lock.others ~= "0" then
    error("WRONGTYPE an earlier version of effect-dlock holds this lock. Only its own processes can release it", 0)
  end
  local tokens, next
  if from == fence and from > 0 then
    tokens, next = searchHolders(lock, text(fence), after)
  else
    tokens, next = allHolders(lock), ""
  end
  for _, token in ipairs(tokens) do
    local kind, _, number, permits, about = readToken(lock, token)
    if kind and tonumber(number) >= from and tonumber(number) <= fence then
      local _, _, inbox = parseEntryTail(about)
      if not asks or inbox == "-" then forgetToken(lock, token, kind, permits) end
      if inbox ~= "-" then addEvent(inbox, asks and "asked" or "revoked", token, number) end
      revoked = revoked + 1
    elseif not kind and not asks and from == 0 then
      -- R46 (evicted data): the entry of the holder was evicted. Its process notices the loss with its next renewal.
      forgetToken(lock, token)
      revoked = revoked + 1
    end
  end
  local hasAsked = asks and events ~= nil
  -- Settling can fail, as while the slot moves. A repeated command would find no holders to count and to notify.
  if pcall(settleLock, lock) then pcall(shortenLockExpiry, lock) else lock.isUnsettled = true end
  local refusal = publishEvents()
  -- A renewal reveals a grant or a forced release, but only the message brings a request.
  if hasAsked and refusal then error("PUBLISH to the holder was refused: " .. refusal:gsub("^ERR ", ""), 0) end
  return "Revoked", revoked, lock.isUnsettled and 1 or 0, revoked == 0 and next or ""
end
