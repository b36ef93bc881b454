--- The answers about a token.

--- The token holds a lease.
---@class Held
---@field remainingMillis integer
---@field fence integer

--- The token has a place in the queue. The last three fields describe the lease that ends first. They are -1, 0 and ""
--- if nothing is held. The fence is below 0 if the lease has ended and its delay has not (R48, lock delay). It is 0 if
--- `endsMillis` is the end of the grace after a restart (R42, restart grace).
---@class Waiting
---@field remainingMillis integer
---@field lastFence integer
---@field rank integer
---@field endsMillis integer
---@field fence integer
---@field metadata string

-- Returns the last three fields of `Waiting`: when the first entry of a holder ends, its fence, and its metadata. If a
-- grace lasts longer than that, or the holders leave enough permits (R42, restart grace), it returns the end of the
-- grace, and the fence 0.
function firstEnd(lock, permits)
  local ends, fence, about = lock.held > 0 and lock.ends, lock.fence, lock.about
  if tonumber(lock.others) > 0 then
    local token = call("ZRANGEBYSCORE", lock.order, LEASES + now + 1, ASIDE, "LIMIT", "0", "1")[1]
    if token then
      local kind, otherEnds, otherFence, _, otherAbout = readToken(lock, token)
      if kind and not (ends and ends <= otherEnds) then ends, fence, about = otherEnds, otherFence, otherAbout end
    end
  end
  if graceUntil() > now and (not ends or ends <= graceUntil() or unusedPermits(lock) >= permits + 0) then
    return graceUntil() - now, 0, ""
  end
  if not ends then return -1, 0, "" end
  local _, _, _, metadata, delay = parseEntryTail(about)
  return ends - now, ends - delay > now and fence or "-" .. fence, metadata
end

-- The number of waiters in earlier places.
function countBefore(lock, place) return call("ZCOUNT", lock.order, "0", "(" .. place) end

function answerToken(lock, token)
  local kind, ends, number, permits, about = findToken(lock, token)
  if kind == "h" then ends = leaseEnd(ends, about) end
  if not kind or ends <= now or kind == "x" then return { "Gone" } end
  if kind == "h" then return { "Held", ends - now, number } end
  return { "Waiting", ends - now, lock.last, countBefore(lock, number), firstEnd(lock, permits) }
end

-- Renews a lease or a waiter. R6 (monotonic expiry): it never moves the end to an earlier time. R2 (stale grants): it
-- never restores an entry that is missing or has ended. Returns nothing for a waiter, which is answered after the lock
-- has been settled.
function renewToken(lock, token, ttlMillis, livenessMillis, subscribed)
  local kind, ends, number, permits, about = findToken(lock, token)
  if not kind or ends <= now or kind == "x" then return { "Gone" } end
  restoreLockExpiry(lock)
  if kind == "w" then
    ends = math.max(ends, now + livenessMillis)
    -- R7 (unreachable waiters): this puts a waiter that was passed over back into its place.
    placeToken(lock, token, number, ends)
    about = string.gsub(about, " %d", subscribed and " 1" or " 0", 1)
    writeToken(lock, token, kind, ends, number, permits, about)
    return nil
  end
  local _, _, inbox, _, delay = parseEntryTail(about)
  if ends - delay <= now then return { "Gone" } end
  if inbox ~= "-" and now + ttlMillis + delay > ends then
    ends = now + ttlMillis + delay
    if token ~= lock.holder then placeToken(lock, token, LEASES + ends, ends) end
    writeToken(lock, token, kind, ends, number, permits, about)
  end
  return { "Held", ends - delay - now, number }
end
