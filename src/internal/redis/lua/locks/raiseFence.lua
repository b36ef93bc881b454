--- R24 (majorities): replaces the fence of a holder. Later grants get higher fences. A copy changes nothing.
---@param keys LockKeys
---@param token string
---@param fence digits
---@return Held | Waiting | Gone
---@label raise
---@pins
return function(keys, token, fence)
  local lock = openLock(keys, token)
  local kind, ends, _, permits, about = findToken(lock, token)
  if kind == "h" and leaseEnd(ends, about) > now then
    lock.last = text(math.max(lock.last, fence))
    extendLockExpiry(lock, ends, true)
    writeToken(lock, token, kind, ends, fence, permits, about)
  end
  return unpack(answerToken(lock, token))
end
