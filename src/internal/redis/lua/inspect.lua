---@class SeenHolder
---@field fence integer
---@field permits integer
---@field limit integer
---@field remainingMillis integer
---@field delayMillis integer how long the key stays unavailable after that (R48, lock delay)
---@field isReserved integer 1 if this is only a reservation
---@field metadata string

---@class Seen
---@field limit integer
---@field waiting integer in this part
---@field lastFence integer
---@field holders SeenHolder[] in this part
---@field next string where the next part begins; empty after the last one

-- The most entries in one part, because Redis serves no other client meanwhile (R22, short scripts). As text, because
-- converting a number takes longer.
MAX_SEEN = "50"

--- Reads the holders and the waiters, one part after the other. Tokens are secrets, so the reply has none (R19, secret
--- tokens).
---@param keys LockKeys
---@param from string empty, or `next` of the previous part
---@return Seen
---@label look
return function(keys, from)
  local lock, holders, waiting = openLock(keys, "", nil, true), {}, 0
  local function see(ends, number, permits, about)
    local limit, _, inbox, metadata, delay = parseEntryTail(about)
    local remaining = math.max(0, ends - delay - now)
    local delayLeft = ends - now - remaining
    local isReserved = inbox == "-" and 1 or 0
    holders[#holders + 1] =
      { "SeenHolder", number, tonumber(permits), limit, remaining, delayLeft, isReserved, metadata }
  end
  if lock.isVersion1 then
    for _, holder in ipairs(version1Holders(keys, MAX_SEEN)) do
      see(string.match(holder, "^(%d+) (%d+) (%d+) (.*)$"))
    end
    return "Seen", lock.limit, call("ZCARD", version1Key(keys, "queue")), lock.last, holders, ""
  end

  -- Waiters come before holders in the order. Several leases can end in the same millisecond.
  local score, skipped = string.match(from, "^(%d+) (%d+)$")
  if not score and lock.held > 0 then see(lock.ends, lock.fence, lock.held, lock.about) end
  score, skipped = score or "0", skipped or "0"
  local part = call("ZRANGEBYSCORE", lock.order, score, "(" .. text(ASIDE), "WITHSCORES", "LIMIT", skipped, MAX_SEEN)
  local last, before, tokens = part[#part], score == part[#part] and tonumber(skipped) or 0, {}
  for at = 1, #part, 2 do
    tokens[#tokens + 1] = part[at]
    if part[at + 1] == last then before = before + 1 end
  end
  for _, entry in ipairs(#tokens > 0 and call("HMGET", lock.record, unpack(tokens)) or {}) do
    -- R46 (evicted data): the entry may have been evicted.
    local kind, ends, number, permits, about = string.match(entry or "", "^([hw]) (%d+) (%d+) (%d+) (.*)$")
    if kind and tonumber(ends) > now then
      if kind == "h" then see(ends, number, permits, about) else waiting = waiting + 1 end
    end
  end
  local next = #part == 2 * MAX_SEEN and last .. " " .. before or ""
  return "Seen", lock.limit, waiting, lock.last, holders, next
end
